package faultproxy

import (
	"hash/fnv"
	"hash/maphash"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// A Command is one request of a client.
type Command struct {
	Name      string   // in upper case: "EVALSHA"
	Args      []string // the arguments after the name
	Conn      int      // its connection, counted from 1
	N         int      // its position among this proxy's commands of that name, from 1
	Duplicate bool     // it is a duplicate of one of this proxy's last 64 commands
}

// Runs reports whether the command contains an operation with that verb, such as
// "rlock.release". Batched variants such as "rlock.release_each" count too, because a
// busy machine batches more operations. RESTORE counts as "rlock.acquire".
func (c Command) Runs(verb string) bool {
	if c.Name == "RESTORE" {
		return verb == "rlock.acquire"
	}
	return slices.ContainsFunc(c.Args, func(arg string) bool { return arg == verb || strings.HasPrefix(arg, verb+"_") })
}

// A Decision specifies what the proxy does with a command and its reply.
type Decision struct {
	action action
	delay  time.Duration
	gate   <-chan struct{}
}

type action int

const (
	pass action = iota
	dropReply
	resetAfter
	dropRequest
	resetBefore
	delayReply
	gateReply
	gateRequest
)

// The decisions without a parameter.
var (
	// Pass forwards the command and its reply.
	Pass = Decision{action: pass}
	// DropReply forwards the command, and drops its reply and all later replies on this
	// connection, which stays established.
	DropReply = Decision{action: dropReply}
	// ResetAfter forwards the command, drops its reply and resets the client's
	// connection.
	ResetAfter = Decision{action: resetAfter}
	// DropRequest never forwards the command, nor any later one on this
	// connection, which stays established.
	DropRequest = Decision{action: dropRequest}
	// ResetBefore never forwards the command and resets the client's connection.
	ResetBefore = Decision{action: resetBefore}
)

// DelayReply holds the reply, and those after it, for d.
func DelayReply(d time.Duration) Decision { return Decision{action: delayReply, delay: d} }

// Gate forwards the command, and holds its reply and those after it until open is closed.
func Gate(open <-chan struct{}) Decision { return Decision{action: gateReply, gate: open} }

// GateRequest holds the command, and those after it on this connection, until open is
// closed. The command is then forwarded even if the client has disconnected.
func GateRequest(open <-chan struct{}) Decision { return Decision{action: gateRequest, gate: open} }

// String returns the decision's name for logs.
func (d Decision) String() string {
	return [...]string{"pass", "drop reply", "reset after", "drop request", "reset before",
		"delay reply", "gate reply", "gate request"}[d.action]
}

// An Event records that a decision other than Pass has taken effect. A reply fault is
// recorded when the reply arrives, so the command has been executed by then. A delay or
// gate is recorded when it begins.
type Event struct {
	Command
	Decision Decision
	At       time.Time
}

// A Chance is a decision and its probability, from 0 to 1.
type Chance struct {
	P        float64
	Decision Decision
}

// rules determine the decision about each command. The proxy's mutex guards them.
type rules struct {
	oneShot []oneShotRule
	decide  func(Command) Decision
	random  map[string][]Chance // by name, or "*"
	seed    uint64
}

// A oneShotRule applies to a single command.
type oneShotRule struct {
	n        int // the command's N, or 0 for the next one that is not a duplicate
	name     string
	decision Decision
}

// decisionFor returns the decision about a command. OnNext and OnNew take precedence over
// Decide, and Decide over Random.
func (r *rules) decisionFor(c Command) Decision {
	for i, rule := range r.oneShot {
		if rule.name != c.Name {
			continue
		}
		if rule.n == c.N {
			return rule.decision
		}
		if rule.n == 0 && !c.Duplicate {
			r.oneShot = slices.Delete(r.oneShot, i, i+1)
			return rule.decision
		}
	}
	if r.decide != nil {
		if d := r.decide(c); d != Pass {
			return d
		}
	}
	chances := r.random[c.Name]
	if chances == nil {
		chances = r.random["*"]
	}
	if chances == nil {
		return Pass
	}
	return draw(r.seed, c, chances)
}

// draw picks a decision that depends only on the seed and the command's Name and N.
func draw(seed uint64, c Command, chances []Chance) Decision {
	name := fnv.New64a()
	_, _ = name.Write([]byte(c.Name))
	x := rand.New(rand.NewPCG(seed, name.Sum64()+uint64(c.N))).Float64()
	for _, chance := range chances {
		if x -= chance.P; x < 0 {
			return chance.Decision
		}
	}
	return Pass
}

// OnNext applies d to the next command with this name.
func (p *Proxy) OnNext(name string, d Decision) {
	p.mu.Lock()
	defer p.mu.Unlock()
	name = strings.ToUpper(name)
	p.rules.oneShot = append(p.rules.oneShot, oneShotRule{p.seen[name] + 1, name, d})
}

// OnNew applies d to the next command with this name that is not a duplicate of an
// earlier one. A client that sends a duplicate when a reply is late may still send it
// after that reply has arrived.
func (p *Proxy) OnNew(name string, d Decision) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.rules.oneShot = append(p.rules.oneShot, oneShotRule{0, strings.ToUpper(name), d})
}

// Decide sets the function that decides about all commands to which OnNext and OnNew do
// not apply, or removes it if decide is nil. The function is called with the proxy's
// mutex held, and must not call the proxy's methods.
func (p *Proxy) Decide(decide func(Command) Decision) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.rules.decide = decide
}

// Random injects seeded random faults into commands with this name to which no other rule
// applies. The name "*" covers all names without chances of their own, including HELLO
// and CLIENT in the handshake. Without chances, the commands pass.
func (p *Proxy) Random(name string, chances ...Chance) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.rules.random == nil {
		p.rules.random = map[string][]Chance{}
	}
	p.rules.random[strings.ToUpper(name)] = append([]Chance{}, chances...)
}

// recent is a ring buffer of the hashes of the latest commands.
type recent struct {
	seed   maphash.Seed
	hashes [64]uint64
	next   int
}

// add records a command, and reports whether it is a duplicate of a recent one.
func (r *recent) add(words []string) bool {
	var h maphash.Hash
	h.SetSeed(r.seed)
	for _, word := range words {
		maphash.WriteComparable(&h, word)
	}
	sum := h.Sum64()
	duplicate := slices.Contains(r.hashes[:], sum)
	r.hashes[r.next%len(r.hashes)] = sum
	r.next++
	return duplicate
}
