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

// go-redis sends CLIENT SETINFO. With either remedy from docs/security.md, the documented
// user causes no entry in ACL LOG.
func TestTheDocumentedUserLeavesTheACLLogEmpty(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name            string
		extraRule       string
		disableIdentity bool
	}{
		{"DisableIdentity", "", true},
		{"permission for SETINFO", "+client|setinfo", false},
	} {
		redistest.RunVirtual(t, test.name, func(t *testing.T) {
			server := redistest.Start(t)
			if major, minor := server.Version(); major < 7 || major == 7 && minor < 2 {
				t.Skip("CLIENT SETINFO requires Redis 7.2")
			}
			fixture.SetUser(t, []*redistest.Server{server}, slices.Concat(fixture.DocumentedACL(t, fixture.ServerACL), fixture.DocumentedACL(t, fixture.AdvisoryQueueACL), strings.Fields(test.extraRule)))
			err := plainLockWorkload(t.Context(), func() redis.UniversalClient {
				return redistest.NewClient(&redis.Options{Addr: server.Addr(), Username: "locker", Password: "CHANGE-ME", DisableIdentity: test.disableIdentity})
			})
			if err != nil {
				t.Fatal(err)
			}
			entries, err := server.Do(t.Context(), "ACL", "LOG").Slice()
			if err != nil {
				t.Fatal(err)
			}
			if len(entries) > 0 {
				t.Errorf("ACL LOG: got %s, want no entries", fmt.Sprint(entries...))
			}
		})
	}
}
