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
	"time"
)

// A report is the outcome of a run.
type report struct {
	Machine  machine   `json:"machine"`
	Settings settings  `json:"settings"`
	Figures  []*series `json:"figures"`
	Problems []string  `json:"problems,omitempty"`

	failed bool // holdfast itself had a problem
}

// A series is all values of one figure.
type series struct {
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
		s := r.seriesOf(v.figure)
		for len(s.Rounds) <= round {
			s.Rounds = append(s.Rounds, map[string]float64{})
		}
		s.Rounds[round][p.name] = v.value
	}
}

// seriesOf returns the series of a figure, and adds it if it is new.
func (r *report) seriesOf(f figure) *series {
	for _, s := range r.Figures {
		if s.figure == f {
			return s
		}
	}
	s := &series{figure: f}
	r.Figures = append(r.Figures, s)
	return s
}

// summarize computes the medians and ratios.
func (r *report) summarize() {
	for _, s := range r.Figures {
		s.Medians = map[string]float64{}
		for _, p := range peers {
			if values := s.values(p.name); len(values) > 0 {
				s.Medians[p.name] = median(values)
			}
		}
		s.Ratio = s.ratio(s.best)
		s.ReferenceRatio = s.ratio(s.worseReference)
		s.Ratios = map[string]float64{}
		for _, p := range peers {
			if ratio := s.ratio(func(round map[string]float64) float64 { return round[p.name] }); ratio != nil && p.name != subject {
				s.Ratios[p.name] = *ratio
			}
		}
	}
}

func (s *series) values(name string) []float64 {
	var values []float64
	for _, round := range s.Rounds {
		if v, ok := round[name]; ok {
			values = append(values, v)
		}
	}
	return values
}

// ratio returns the median over the rounds of holdfast's value divided by other's. Noise
// during a round affects both values, so it largely cancels out. The result is nil if the
// figure has no direction, or if no round has both values and a positive divisor.
func (s *series) ratio(other func(round map[string]float64) float64) *float64 {
	if s.Better == "" {
		return nil
	}
	var ratios []float64
	for _, round := range s.Rounds {
		own, ok := round[subject]
		if divisor := other(round); ok && divisor > 0 {
			ratios = append(ratios, own/divisor)
		}
	}
	if len(ratios) == 0 {
		return nil
	}
	m := median(ratios)
	return &m
}

// best returns the best value of the other libraries in a round, or 0 if there is none.
func (s *series) best(round map[string]float64) float64 {
	var others []float64
	for name, v := range round {
		if p, _ := peerNamed(name); name != subject && !p.upperBound && !p.reference {
			others = append(others, v)
		}
	}
	switch {
	case len(others) == 0:
		return 0
	case s.Better == higher:
		return slices.Max(others)
	default:
		return slices.Min(others)
	}
}

// worseReference returns the worse value of the references in a round, or 0 if there is
// none.
func (s *series) worseReference(round map[string]float64) float64 {
	fair, hasFair := round[fairPeer.name]
	baseline, hasBaseline := round[baselinePeer.name]
	if s.Better == higher && hasFair && hasBaseline {
		return min(fair, baseline)
	}
	return max(fair, baseline)
}

// columns are the peers without the references that were not measured.
func (r *report) columns() []peer {
	return slices.DeleteFunc(slices.Clone(peers), func(p peer) bool {
		measured := func(s *series) bool { return len(s.values(p.name)) > 0 }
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

// markdown prints the machine, the settings, the table and the problems.
func (r *report) markdown(w io.Writer) {
	fmt.Fprintf(w, "%s\n\n", r.Machine)
	fmt.Fprintf(w, "Medians of %s (held locks, standby and waiting for a rate limiter: %d; its memory, stall and takeover: 1) of %v each; %d held locks; %d waiters.\n\n",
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
	for _, s := range r.Figures {
		if s.Unit == chartPercent {
			continue
		}
		cells := []string{s.Name, s.Unit, string(s.Better)}
		for _, p := range columns {
			v, ok := s.Medians[p.name]
			cells = append(cells, cell(v, ok))
		}
		if hasReference {
			cells = append(cells, ratioCell(s.ReferenceRatio))
		}
		cells = append(cells, ratioCell(s.Ratio))
		for _, p := range []peer{redissonPeer, wirePeer} {
			if ratio, ok := s.Ratios[p.name]; ok {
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

// cell formats v with three significant digits, or more if its integer part has them.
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

// quantile returns the q-quantile of sorted samples, in milliseconds.
func quantile(sorted []time.Duration, q float64) float64 {
	i := min(int(q*float64(len(sorted))), len(sorted)-1)
	return float64(sorted[i].Nanoseconds()) / 1e6
}

// count returns n and the noun, in the plural unless n is 1.
func count(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}
