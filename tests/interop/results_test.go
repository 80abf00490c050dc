package interop

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
)

// results collects the outcome of every case, for the tables that TestMain prints.
var results resultTable

type resultTable struct {
	mu    sync.Mutex
	rows  []row
	notes []string

	versions map[string]cell // see addVersion
}

type row struct {
	kind, name string
	cells      map[string]cell // by direction and deployment
}

// A cell counts the outcomes of one case, for one deployment and direction.
type cell struct{ passed, failed int }

func (t *resultTable) add(kind, name, direction string, d *deployment, passed bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	i := slices.IndexFunc(t.rows, func(r row) bool { return r.kind == kind && r.name == name })
	if i < 0 {
		i = len(t.rows)
		t.rows = append(t.rows, row{kind, name, map[string]cell{}})
	}
	key := direction + ", " + d.name
	c := t.rows[i].cells[key]
	if passed {
		c.passed++
	} else {
		c.failed++
	}
	t.rows[i].cells[key] = c
}

// note records a line to print below the tables.
func (t *resultTable) note(format string, args ...any) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.notes = append(t.notes, fmt.Sprintf(format, args...))
}

// print writes the tables, the notes and the totals.
func (t *resultTable) print(out io.Writer) {
	fmt.Fprintf(out, "\n%s\n", t.table())
	if len(t.versions) > 0 {
		fmt.Fprintf(out, "%s\n", t.versionTable())
	}
	slices.Sort(t.notes)
	for _, note := range t.notes {
		fmt.Fprintln(out, note)
	}
	passed, failed := 0, 0
	for _, c := range t.versions {
		passed += c.passed
		failed += c.failed
	}
	for _, r := range t.rows {
		for _, c := range r.cells {
			passed += c.passed
			failed += c.failed
		}
	}
	fmt.Fprintf(out, "Redisson %s, ", redissonVersion)
	for _, d := range deployments {
		fmt.Fprintf(out, "%s (%s), ", d.name, d.version)
	}
	fmt.Fprintf(out, "%d cases passed, %d failed\n", passed, failed)
}

// table returns a Markdown table with a row for each case, and a column for each
// deployment and direction.
func (t *resultTable) table() string {
	var head, line strings.Builder
	head.WriteString("| kind | case |")
	line.WriteString("|---|---|")
	var columns []string
	for _, d := range deployments {
		for _, direction := range []string{"Go first", "Java first"} {
			columns = append(columns, direction+", "+d.name)
		}
		fmt.Fprintf(&head, " %s: Go first | Java first |", d.name)
		line.WriteString("---|---|")
	}
	rows := slices.Clone(t.rows)
	slices.SortFunc(rows, func(a, b row) int {
		if order := kindOrder(a.kind) - kindOrder(b.kind); order != 0 {
			return order
		}
		return strings.Compare(a.name, b.name)
	})
	lines := []string{head.String(), line.String()}
	for _, r := range rows {
		text := fmt.Sprintf("| %s | %s |", r.kind, r.name)
		for _, column := range columns {
			text += " " + r.cells[column].String() + " |"
		}
		lines = append(lines, text)
	}
	return strings.Join(lines, "\n") + "\n"
}

func kindOrder(name string) int {
	return slices.IndexFunc(kinds, func(k kind) bool { return k.name == name })
}

func (c cell) String() string {
	switch {
	case c.failed > 0:
		return "FAILED"
	case c.passed > 0:
		return "yes"
	default:
		return ""
	}
}

// compare checks both tables against their golden files and returns the exit code. It
// needs a run of all cases, and skips the check if the files are from other servers.
func (t *resultTable) compare(out io.Writer) (code int) {
	head, _, _ := strings.Cut(t.table(), "\n")
	if !*update && resultsFile.hasOtherHeader(head) {
		fmt.Fprintf(out, "%s is from other servers, so the tables were not compared\n", resultsFile)
		return 0
	}
	for file, got := range map[golden]string{resultsFile: t.table(), versionsFile: t.versionTable()} {
		if err := file.compare(got); err != nil {
			fmt.Fprintln(out, err)
			code = 1
		}
	}
	return code
}

// addVersion records the outcome of a case with an older version of Redisson.
func (t *resultTable) addVersion(version, kind string, d *deployment, passed bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.versions == nil {
		t.versions = map[string]cell{}
	}
	key := fmt.Sprintf("| %s | %s | %s |", version, kind, d.name)
	c := t.versions[key]
	if passed {
		c.passed++
	} else {
		c.failed++
	}
	t.versions[key] = c
}

// versionTable returns a table with a row for each older version, kind and deployment.
func (t *resultTable) versionTable() string {
	lines := []string{"| Redisson | kind | servers | |", "|---|---|---|---|"}
	for _, version := range otherVersions {
		for _, k := range kinds {
			for _, d := range deployments {
				key := fmt.Sprintf("| %s | %s | %s |", version, k.name, d.name)
				if c, ok := t.versions[key]; ok {
					lines = append(lines, fmt.Sprintf("%s %s |", key, c))
				}
			}
		}
	}
	return strings.Join(lines, "\n") + "\n"
}
