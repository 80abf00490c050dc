package script

import (
	"context"
	"crypto/rand"
	_ "embed"
	"fmt"
	"strings"
	"time"
)

//go:embed witness.lua
var witnessFile string

// WitnessScript is the script of a [Witness]. The Program must contain it.
var WitnessScript = New("server.identify", witnessFile)

// witnessSource is what follows a batch, with EVAL. With EVALSHA, a NOSCRIPT would leave a
// whole batch executed but untrusted.
var witnessSource any = stripComments(witnessFile)

// A Witness is one execution of witness.lua. The recovery delay, the grace period, the
// refusal of locks that would be evicted and the failover watch all rely on its reading.
type Witness struct {
	Op Op

	confirmer *Confirmer
	server    *primary
	role      witnessRole
	sent      time.Time
	churn     uint32 // before it was sent; see Confirmer.churn
	memory    bool   // it reads the server's memory
}

// A witnessRole selects what a witness does with the key of its primary.
type witnessRole uint8

const (
	identifies witnessRole = iota // nothing, because the key is no marker
	marksEpoch                    // it maintains the epoch marker
	confirms                      // it carries out the whole Confirmation
)

func (f *Confirmer) newWitness(p *primary, role witnessRole) *Witness {
	w := &Witness{confirmer: f, server: p, role: role, sent: time.Now(), memory: p.memory.Load().isDue()}
	acks, delay, grace, memory := 0, time.Duration(0), time.Duration(0), 0
	if role == confirms {
		acks, delay = f.Acks, f.RecoveryDelay
	}
	if w.memory {
		memory = 1
	}
	var newName, known, knownState string
	if role != identifies && f.Grace > 0 {
		grace, newName, w.churn = f.Grace, rand.Text()[:8], f.churn(p)
		known, knownState = f.knownEpoch(p)
	}
	w.Op = Op{Script: WitnessScript, Keys: []string{p.marker}, Args: []any{
		acks, Milliseconds(delay), Milliseconds(grace), memory,
		Milliseconds(MarkerLife), f.token, newName, known, knownState,
	}}
	return w
}

// command returns the command that sends w after a batch.
func (w *Witness) command(ctx context.Context) *command {
	c := newCommand(ctx, append([]any{"eval", witnessSource, 1, w.server.marker}, w.Op.Args...)...)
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
	memory   memoryReading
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
		memory: memoryReading{policy: text(7), evicted: number(8), endangered: time.Duration(number(9)) * time.Millisecond},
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
	if r, err = parseReading(reply); err != nil {
		return r, refused, err
	}
	p := w.server
	if w.memory {
		memory := r.memory
		memory.sent = w.sent
		p.memory.Store(&memory)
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
	// Version changes if the server may have lost locks without changing its ID: in a flush,
	// or by evicting keys while locks are in danger.
	Version string
}

// Identify records the reply to w.Op, and returns what it shows.
func (w *Witness) Identify(reply Reply) Identity {
	r, _, err := w.record(reply)
	if w.role != identifies && err == nil && r.epoch == "" {
		w.server.doWithoutMarker()
	}
	version, _, _ := strings.Cut(r.epoch, " ")
	if m := w.server.memory.Load(); m.endangers(UsualLease) {
		version += fmt.Sprint(" ", m.evicted)
	}
	return Identity{ID: r.id, Promoted: r.promoted, Version: version}
}
