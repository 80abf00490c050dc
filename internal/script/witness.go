package script

import (
	"context"
	"crypto/rand"
	_ "embed"
	"fmt"
	"time"
)

// The parts of the witness's script.
var (
	//go:embed witness/info.lua
	infoPart string
	//go:embed witness/recovery.lua
	recoveryPart string
	//go:embed witness/evidence.lua
	evidencePart string
	//go:embed witness/epoch.lua
	epochPart string
	//go:embed witness/memory.lua
	memoryPart string
	//go:embed witness/witness.lua
	mainPart string
	//go:embed witness/check.lua
	checkFile string
	//go:embed witness/receipt.lua
	receiptPart string
)

var (
	witnessScript = New("server.identify", infoPart+recoveryPart+evidencePart+epochPart+memoryPart+mainPart)
	checkScript   = New("server.check", checkFile)
	receiptScript = New("server.receipt", infoPart+receiptPart)

	// witnessSource is what follows a batch, with EVAL. With EVALSHA, a NOSCRIPT would leave a
	// whole batch executed but untrusted.
	witnessSource any = stripComments(witnessScript.Source)
	receiptSource any = stripComments(receiptScript.Source)
)

// WitnessScripts returns the scripts that the Program must contain for a [Confirmer].
func WitnessScripts() []*Script { return []*Script{checkScript, witnessScript, receiptScript} }

// A Witness is one execution of witness.lua. The recovery delay, the grace period, the
// refusal of locks that would be evicted and the failover watch all rely on its reading.
type Witness struct {
	confirmer *Confirmer
	server    *primary
	role      witnessRole
	request   witnessRequest
	sent      time.Time
	route     string // the key by which its command is routed
	churn     churn  // before it was sent
}

// A witnessRequest is the argument of witness.lua.
type witnessRequest struct {
	acks         int
	delay, grace time.Duration
	memory       bool // read the server's memory

	// The remaining fields are for the epoch marker.
	token   string // identifies the client
	name    string // for a new epoch
	known   string // the marker's field "epoch" as the client last saw it, or empty
	old     bool   // that marker may have expired, or is another key
	holds   bool   // the client relies on a hold, which may be on this server
	doubts  bool   // report another server instead of starting a grace period; see grace_proxy.go
	receipt string // see receipt.go
	fix     bool   // keep the grace period from ending early
}

// String encodes the request. "life" is the least TTL of the epoch marker. Durations are in
// milliseconds, and booleans are 0 or 1.
func (r *witnessRequest) String() string {
	bit := map[bool]int{true: 1}
	return fmt.Sprintf("acks=%d,delay=%d,grace=%d,memory=%d,life=%d,token=%s,name=%s,known=%s,old=%d,holds=%d,doubts=%d,receipt=%s,fix=%d",
		r.acks, Milliseconds(r.delay), Milliseconds(r.grace), bit[r.memory], Milliseconds(MarkerLife),
		r.token, r.name, r.known, bit[r.old], bit[r.holds], bit[r.doubts], r.receipt, bit[r.fix])
}

// A witnessRole selects what a witness does with the key of its primary.
type witnessRole uint8

const (
	identifies witnessRole = iota // nothing, because the key is no marker
	marksEpoch                    // it maintains the epoch marker
	confirms                      // it carries out the whole Confirmation
)

func (f *Confirmer) newWitness(p *primary, role witnessRole) *Witness {
	w := &Witness{confirmer: f, server: p, role: role, route: p.marker, sent: time.Now()}
	r := &w.request
	r.memory = p.memory.Load().isDue()
	if role == confirms {
		r.acks, r.delay = f.Acks, f.RecoveryDelay
	}
	if role != identifies && f.Grace > 0 {
		w.churn = f.churn(p)
		r.grace, r.token, r.name, r.receipt = f.Grace, f.token, rand.Text()[:8], f.receiptFor(p.marker)
		f.addEvidence(w)
	}
	return w
}

// Op returns the operation that sends w by itself.
func (w *Witness) Op() Op {
	return Op{Script: witnessScript, Keys: []string{w.server.marker}, Args: []any{w.request.String()}}
}

// IsWitness reports whether op is a result of [Witness.Op].
func (op *Op) IsWitness() bool { return op.Script == witnessScript }

// command returns the command that sends w after a batch.
func (w *Witness) command(ctx context.Context) *command {
	c := newCommand(ctx, "eval", witnessSource, 1, w.server.marker, w.request.String())
	c.SetFirstKeyPos(3)
	return c
}

// A reading is the reply to a witness.
type reading struct {
	id       string
	promoted bool
	at       time.Time     // on the server's clock
	age      time.Duration // of the recovery marker; negative if it cannot start
	epoch    string        // empty without an epoch marker
	grace    time.Duration // what is left of it
	doubts   bool          // see grace_proxy.go
	// predecessor and awaitsReceipt describe a grace period that began with the epoch.
	predecessor   string
	awaitsReceipt bool
	memory        memoryReading
}

func parseReading(reply Reply) (r reading, err error) {
	if reply.Err != nil {
		return r, reply.Err
	}
	valid := len(reply.Values) == 10
	number := func(i int) (n int64) {
		if valid {
			n, valid = reply.Values[i].(int64)
		}
		return n
	}
	text := func(i int) (s string) {
		if valid {
			s, valid = reply.Values[i].(string)
		}
		return s
	}
	r = reading{
		id: text(1), promoted: number(2) == 1,
		at: time.UnixMicro(number(3)), age: time.Duration(number(4)) * time.Millisecond,
		epoch: text(5), grace: time.Duration(number(6)) * time.Millisecond,
		doubts: number(6) < 0, predecessor: text(7), awaitsReceipt: number(8) == 1,
	}
	if valid {
		r.memory, valid = parseMemory(reply.Values[9])
	}
	if !valid {
		return reading{}, reply.Unexpected()
	}
	return r, nil
}

// replyOf returns the reply to a command that Witness.command has built.
func replyOf(c *command) Reply {
	if values, _ := c.Val().([]any); values != nil { // go-redis may have added a later error
		return Reply{Values: values}
	}
	return Reply{Err: unwrapTransient(c.Err())}
}

// record stores what the reply to w shows about the server. It returns that, and which new
// owners of the batch before w the server refuses, apart from a recovery delay.
func (w *Witness) record(reply Reply) (r reading, refused refusal, err error) {
	if r, err = parseReading(reply); err != nil || r.doubts {
		return r, refused, err
	}
	p := w.server
	if w.request.memory {
		w.confirmer.recordMemory(p, r.memory, r.id, w.sent)
	}
	if w.role != identifies {
		p.checked.Store(sinceEpoch(w.sent))
	}
	var seen *sighting
	if r.epoch != "" {
		seen = w.confirmer.recordEpoch(w, r)
	}
	return r, p.refusalAfter(seen), nil
}

// Witness returns a witness for the server of key, which the caller sends by itself. It uses
// the epoch marker only if the client has done so before, so that a client that acquires no
// locks needs no permission to write it. hasHolds is whether the client has holds there.
func (f *Confirmer) Witness(key string, hasHolds bool) *Witness {
	if f.HasEpochs() {
		if p, _ := f.gracedPrimary(f.topology.rdb, key); p != nil {
			if hasHolds {
				p.hadHolds.Store(sinceEpoch(time.Now()))
			}
			return f.newWitness(p, marksEpoch)
		}
	}
	return f.newWitness(&primary{marker: key, primaryState: f.stateOf(f.topology.ServerOf(key))}, identifies)
}

// An Identity is what a server has disclosed about itself. The zero value is nothing.
type Identity struct {
	ID       string // the replication ID
	Promoted bool   // the server has been a replica
	// Version changes if the server may have lost locks without changing its ID, as in a flush.
	Version string
	// Intact means that it has an epoch marker. Evictions have their own verification.
	Intact bool
}

// Identify records the reply to w.Op(), and returns what it shows.
func (w *Witness) Identify(reply Reply) Identity {
	r, _, err := w.record(reply)
	if r.doubts {
		go w.resolveDoubt() // ends with the Redis client's own timeouts
	} else if w.role != identifies && err == nil && r.epoch == "" {
		w.confirmer.doWithoutMarker(w.server)
	}
	version := epochName(r.epoch)
	return Identity{ID: r.id, Promoted: r.promoted, Version: version, Intact: r.epoch != ""}
}
