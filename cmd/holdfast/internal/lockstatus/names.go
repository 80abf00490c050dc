package lockstatus

import (
	"slices"
	"unicode/utf8"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/inspect"
)

// WithJSONNames escapes the names that are not UTF-8, which JSON cannot represent.
func WithJSONNames(statuses []Status) []Status {
	statuses = slices.Clone(statuses)
	for i, s := range statuses {
		statuses[i].Name = jsonName(s.Name)
	}
	return statuses
}

func jsonName(name string) string {
	if utf8.ValidString(name) {
		return name
	}
	return inspect.Text(name)
}

// A Name is a name that a client has published. It escapes itself in text and JSON.
type Name string

func (n Name) String() string { return inspect.Name(string(n)) }

func (n Name) MarshalText() ([]byte, error) { return []byte(jsonName(string(n))), nil }
