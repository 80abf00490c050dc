// Package counter has the Lua subroutines that semaphores and latches share. Both store an
// integer under their name, and an auxiliary set: the holders, or the work names.
//
// # Twins
//
// The names N and {N} are twins: they have separate counters, but the same auxiliary set. An
// application's own integer under the other name looks like a twin's counter, so its presence
// is no reason to refuse a name. Twins instead use the set one at a time, and a call is refused
// only while the set has entries of the other.
//
// While both names have an integer, the key "<set>:holdfast_user" records whose entries the set
// has. It expires 30 days after the last call. Without a twin, that key is never written, and
// the check costs one EXISTS. Redisson and versions before stored format 9 do not take part.
package counter

import (
	_ "embed"

	"github.com/holdfast-go/holdfast/internal/keys"
	"github.com/holdfast-go/holdfast/internal/script"
)

var (
	//go:embed read.lua
	readSource string
	//go:embed claim.lua
	claimSource string

	read  = script.New("counter.read", readSource)
	claim = script.New("counter.claim", claimSource)
)

// Scripts returns the package's Lua scripts.
func Scripts() []*script.Script { return []*script.Script{read, claim} }

// GuardTwin returns op within wrapper, whose arguments are the twin's key and the inner
// script's name. If op's first key has no twin, it returns op.
func GuardTwin(op script.Op, wrapper *script.Script) script.Op {
	twin := keys.Twin(op.Keys[0])
	if twin == "" {
		return op
	}
	return op.Within(wrapper, twin, op.Script.Name)
}
