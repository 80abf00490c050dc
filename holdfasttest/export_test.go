package holdfasttest

import (
	"testing"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/keys"
)

// HasValueKey reports whether the server of client stores a value for the named lock.
func HasValueKey(t testing.TB, client *holdfast.Client, name string) bool {
	return serverOf(t, "HasValueKey", client).mini.Exists(keys.Value(name))
}
