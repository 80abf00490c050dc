package permissions

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/redistest"
	"github.com/holdfast-go/holdfast/tests/internal/fixture"
)

// With what docs/security.md says of `CLIENT SETINFO`, the documented user leaves no entry in ACL LOG.
func TestNothingFillsTheACLLog(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name  string
		right string
		quiet bool
	}{
		{"the option of go-redis", "", true},
		{"the right", "+client|setinfo", false},
	} {
		redistest.RunVirtual(t, test.name, func(t *testing.T) {
			server := redistest.Start(t)
			if major, minor := server.Version(); major < 7 || major == 7 && minor < 2 {
				t.Skip("CLIENT SETINFO came with Redis 7.2")
			}
			fixture.SetUser(t, []*redistest.Server{server}, slices.Concat(fixture.DocumentedACL(t, 1), fixture.DocumentedACL(t, 9), strings.Fields(test.right)))
			err := lifeUnderACL(t.Context(), func() redis.UniversalClient {
				return redistest.NewClient(&redis.Options{Addr: server.Addr(), Username: "locker", Password: "CHANGE-ME", DisableIdentity: test.quiet})
			})
			if err != nil {
				t.Fatal(err)
			}
			entries, err := server.Do(t.Context(), "ACL", "LOG").Slice()
			if err != nil {
				t.Fatal(err)
			}
			if len(entries) > 0 {
				t.Errorf("got %s, want nothing", fmt.Sprint(entries...))
			}
		})
	}
}
