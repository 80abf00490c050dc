package lockstatus

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/inspect"
)

// A Composite is the name of a multi or quorum lock as errors, logs and metrics print it,
// such as "multi(a, red(b, b, b))". Such a lock has no key of its own.
type Composite struct {
	// Members are the distinct single locks. They are a guess, because a member's name can
	// contain commas and parentheses, and a metric can list groups of names.
	Members []string

	name      string
	kind      string // "multi" or "quorum"
	hasQuorum bool   // at any depth
	abridged  bool
}

var compositeOpenings = regexp.MustCompile(`^((multi|red)\()+`)

// ParseComposite reports whether name has the form of a Composite. It ignores white space
// and quotation marks that were pasted with the name.
func ParseComposite(name string) (c Composite, ok bool) {
	text := strings.Trim(name, " \t\r\n\u00a0\u200b\ufeff\"'`“”„‘’")
	if !compositeOpenings.MatchString(text) || !strings.HasSuffix(text, ")") {
		return c, false
	}
	c = Composite{name: name, kind: "multi"}
	if strings.HasPrefix(text, "red(") {
		c.kind = "quorum"
	}
	separator := ", "
	if !strings.Contains(text, separator) {
		separator = "," // typed by hand
	}
	for part := range strings.SplitSeq(text, separator) {
		openings := compositeOpenings.FindString(part)
		c.hasQuorum = c.hasQuorum || strings.Contains(openings, "red(")
		member := part[len(openings):]
		for range strings.Count(member, ")") - strings.Count(member, "(") {
			member = strings.TrimSuffix(member, ")")
		}
		if strings.HasPrefix(member, "... #") {
			c.abridged = true
		} else if member != "" && !slices.Contains(c.Members, member) {
			c.Members = append(c.Members, member)
		}
	}
	return c, len(c.Members) > 0
}

// LooksComposite reports whether name has the form of a Composite.
func LooksComposite(name string) bool {
	_, ok := ParseComposite(name)
	return ok
}

// Hint explains the name and lists the first members, escaped for a terminal.
func (c Composite) Hint() string {
	var listed []string
	for _, member := range c.Members[:min(len(c.Members), 5)] {
		listed = append(listed, inspect.Quoted(member))
	}
	hint := fmt.Sprintf(`"%s" looks like a %s lock, which has no key of its own; use its members: %s`,
		inspect.Brief(c.name), c.kind, strings.Join(listed, ", "))
	if c.abridged || len(listed) < len(c.Members) {
		hint += " and others"
	}
	if c.hasQuorum {
		hint += ", on each server"
	}
	return hint
}
