package main

import (
	"encoding/json"
	"fmt"
	"io"
	"math"
	"os"
	"slices"
	"strconv"
	"strings"
)

// A report is the outcome of a run.
type report struct {
	Machine  machine     `json:"machine"`
	Settings settings    `json:"settings"`
	Figures  []*readings `json:"figures"`
	Problems []string    `json:"problems,omitempty"`

	failed bool // a problem was the subject's own
}

// readings are all values of one figure.
type readings struct {
	figure
	Rounds  []map[string]float64 `json:"rounds"`            // each by peer
	Medians map[string]float64   `json:"medians,omitempty"` // by peer
	Ratio   *float64             `json:"ratio,omitempty"`   // median of subject / best peer of the round
	Ratios  map[string]float64   `json:"ratios,omitempty"`  // median of subject / that peer

	// ReferenceRatio is the median of subject / worse reference of the round.
	ReferenceRatio *float64 `json:"referenceRatio,omitempty"`
}

func (r *report) problem(p peer, text string) {
	r.Problems = append(r.Problems, text)
	r.failed = r.failed || p.name == subject
}

func (r *report) add(round int, p peer, values []reading) {
	for _, v := range values {
		of := r.of(v.figure)
		for len(of.Rounds) <= round {
			of.Rounds = append(of.Rounds, map[string]float64{})
		}
		of.Rounds[round][p.name] = v.value
	}
}

func (r *report) of(f figure) *readings {
	for _, of := range r.Figures {
		if of.figure == f {
			return of
		}
	}
	of := &readings{figure: f}
	r.Figures = append(r.Figures, of)
	return of
}

// conclude works out the medians and ratios.
func (r *report) conclude() {
	for _, of := range r.Figures {
		of.Medians = map[string]float64{}
		for _, p := range peers {
			if values := of.values(p.name); len(values) > 0 {
				of.Medians[p.name] = median(values)
			}
		}
		of.Ratio = of.ratio(of.best)
		of.ReferenceRatio = of.ratio(of.worseReference)
		of.Ratios = map[string]float64{}
		for _, p := range peers {
			if ratio := of.ratio(func(round map[string]float64) float64 { return round[p.name] }); ratio != nil && p.name != subject {
				of.Ratios[p.name] = *ratio
			}
		}
	}
}

func (of *readings) values(name string) []float64 {
	var values []float64
	for _, round := range of.Rounds {
		if v, ok := round[name]; ok {
			values = append(values, v)
		}
	}
	return values
}

// ratio is the median of the rounds' ratios: what disturbs a round disturbs both
// sides of its ratio. None where nothing compares: no peer, no direction, or a zero.
func (of *readings) ratio(other func(round map[string]float64) float64) *float64 {
	if of.Better == "" {
		return nil
	}
	var ratios []float64
	for _, round := range of.Rounds {
		mine, ok := round[subject]
		if theirs := other(round); ok && theirs > 0 {
			ratios = append(ratios, mine/theirs)
		}
	}
	if len(ratios) == 0 {
		return nil
	}
	m := median(ratios)
	return &m
}

// best is the best value of the others in a round, 0 if there is none.
func (of *readings) best(round map[string]float64) float64 {
	var others []float64
	for name, v := range round {
		if p, _ := peerNamed(name); name != subject && !p.limit && !p.reference {
			others = append(others, v)
		}
	}
	switch {
	case len(others) == 0:
		return 0
	case of.Better == higher:
		return slices.Max(others)
	default:
		return slices.Min(others)
	}
}

// worseReference is the worse value of the references in a round, 0 if there is none.
func (of *readings) worseReference(round map[string]float64) float64 {
	fair, hasFair := round[fairPeer.name]
	baseline, hasBaseline := round[baselinePeer.name]
	if of.Better == higher && hasFair && hasBaseline {
		return min(fair, baseline)
	}
	return max(fair, baseline)
}

// columns are the peers without the references that were not measured.
func (r *report) columns() []peer {
	return slices.DeleteFunc(slices.Clone(peers), func(p peer) bool {
		measured := func(of *readings) bool { return len(of.values(p.name)) > 0 }
		return p.reference && !slices.ContainsFunc(r.Figures, measured)
	})
}

func median(values []float64) float64 {
	sorted := slices.Sorted(slices.Values(values))
	middle := len(sorted) / 2
	if len(sorted)%2 == 1 {
		return sorted[middle]
	}
	return (sorted[middle-1] + sorted[middle]) / 2
}

// markdown prints the table, and above it where it comes from.
func (r *report) markdown(w io.Writer) {
	fmt.Fprintf(w, "%s\n\n", r.Machine)
	fmt.Fprintf(w, "Medians of %s (held locks and standby: %d) of %v each; %d held locks; %d waiters.\n\n",
		count(r.Settings.Rounds, "round"), r.Settings.HeldRounds, r.Settings.Window, r.Settings.Held, r.Settings.Waiters)
	columns := r.columns()
	hasReference := slices.ContainsFunc(columns, func(p peer) bool { return p.reference })
	if slices.ContainsFunc(columns, isBaseline) {
		fmt.Fprintf(w, "%s is commit %s.\n\n", baselinePeer.name, r.Settings.Baseline)
	}
	header := []string{"", "unit", "better"}
	for _, p := range columns {
		header = append(header, p.name)
	}
	if hasReference {
		header = append(header, "by the worse reference")
	}
	header = append(header, "by the best peer", "by redisson", "by the wire")
	row(w, header)
	fmt.Fprintln(w, "|---|---|---|"+strings.Repeat("---:|", len(header)-3))
	for _, of := range r.Figures {
		cells := []string{of.Name, of.Unit, string(of.Better)}
		for _, p := range columns {
			v, ok := of.Medians[p.name]
			cells = append(cells, cell(v, ok))
		}
		if hasReference {
			cells = append(cells, ratioCell(of.ReferenceRatio))
		}
		cells = append(cells, ratioCell(of.Ratio))
		for _, p := range []peer{redissonPeer, wirePeer} {
			if ratio, ok := of.Ratios[p.name]; ok {
				cells = append(cells, cell(ratio, true))
			} else {
				cells = append(cells, "")
			}
		}
		row(w, cells)
	}
	for _, problem := range r.Problems {
		fmt.Fprintf(w, "\n- %s", problem)
	}
	if len(r.Problems) > 0 {
		fmt.Fprintln(w)
	}
}

func row(w io.Writer, cells []string) {
	fmt.Fprintf(w, "| %s |\n", strings.Join(cells, " | "))
}

func ratioCell(ratio *float64) string {
	if ratio == nil {
		return ""
	}
	return cell(*ratio, true)
}

// cell shows three digits, more only before the point.
func cell(v float64, ok bool) string {
	if !ok {
		return "n/a"
	}
	if v == 0 {
		return "0"
	}
	decimals := max(0, 2-int(math.Floor(math.Log10(math.Abs(v)))))
	text := strconv.FormatFloat(v, 'f', decimals, 64)
	if decimals == 0 {
		return thousands(text)
	}
	return text
}

func thousands(digits string) string {
	for i := len(digits) - 3; i > 0 && digits[i-1] != '-'; i -= 3 {
		digits = digits[:i] + "," + digits[i:]
	}
	return digits
}

func (r *report) writeJSON(file string) error {
	text, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(file, append(text, '\n'), 0o644)
}
