// Package lockdelay has the form in which Redis stores a lock delay, so that an acquire can tell
// it from a holder. Package holding decides when a lock has one.
//
// The lock's hash has the field [Owner], with ":write" appended for a read/write lock. The name
// is fixed, because the minimal ACL does not permit listing the fields. Redisson and the last
// release take it for an ordinary owner, and so does package otherdata.
//
// A fixed name would let a late release, or a duplicate of the move to it, act on a later delay.
// The field's value is therefore a random number instead of a hold count, and [Guard] compares
// it. The number is small, because the scripts of read/write locks, Redisson's included, loop
// over the counts that they find. A release that is late enough to meet another delay thus ends
// that early once in 65,536 times.
package lockdelay

import (
	"crypto/rand"
	_ "embed"
	"encoding/binary"
	"strconv"

	"github.com/holdfast-go/holdfast/internal/script"
)

// Owner is the placeholder that has a lock during its delay. Each acquire script has the same
// text, because a call of a shared script would slow down every refusal.
const Owner = "holdfast-lock-delay:1000000000000000"

//go:embed guard.lua
var guardSource string

var guard = script.New("delay.guard", guardSource)

// Scripts returns the Lua scripts of this package.
func Scripts() []*script.Script { return []*script.Script{guard} }

// A Delay identifies one lock delay.
type Delay struct {
	ID     string // Owner, in the form that the lock type stores
	number string
}

// New returns a delay whose placeholder has the given ID.
func New(id string) *Delay {
	var random [2]byte
	_, _ = rand.Read(random[:]) // never fails; copies of a process would share math/rand's state
	return &Delay{id, strconv.Itoa(1 + int(binary.BigEndian.Uint16(random[:])))}
}

// Guard wraps the operation that moves a lock to the placeholder, or that releases it. The result
// replies as if the owner were gone if the lock has another delay.
func (d *Delay) Guard(op script.Op) script.Op {
	return op.Within(guard, d.ID, d.number, op.Script.Name)
}
