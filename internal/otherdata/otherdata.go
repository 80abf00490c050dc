package otherdata

import (
	_ "embed"
	"time"

	"github.com/holdfast-go/holdfast/internal/script"
)

var (
	//go:embed check.lua
	checkSource string
	//go:embed guard.lua
	guardSource string
	//go:embed leave.lua
	leaveSource string
	//go:embed restore_ttl.lua
	restoreTTLSource string

	check      = script.New("data.check", checkSource)
	guard      = script.New("data.guard", guardSource)
	leave      = script.New("data.leave", leaveSource)
	restoreTTL = script.New("data.restore_ttl", restoreTTLSource)
)

// Scripts returns the Lua scripts of this package, which those of every lock type call.
func Scripts() []*script.Script { return []*script.Script{check, guard, leave, restoreTTL} }

// Forever exceeds every lease. A TTL of at least this length stands for none.
const Forever = 1e12 * time.Millisecond

// Check returns the operation that fails with WRONGTYPE if key stores anything but a lock.
func Check(key string) script.Op {
	return script.Op{Script: check, Keys: []string{key}, Args: []any{"all", ""}}
}

// Guard wraps a force-unlock, so that it fails like [Check]. owner is empty if it releases
// any owner.
func Guard(force script.Op, owner string) script.Op {
	return force.Within(guard, owner, force.Script.Name)
}

// RestoreTTL returns the operation that sets the TTL of data that a release has left
// without one. It must be sent only once.
func RestoreTTL(key string, ttl time.Duration) script.Op {
	return script.Op{Script: restoreTTL, Keys: []string{key}, Args: []any{script.Milliseconds(ttl)}}
}
