package inspect

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/keys"
)

// A Kind is what a lock is, as far as Redis can tell.
type Kind string

const (
	Free   Kind = "free"  // nobody holds it, nobody waits in a queue
	Plain  Kind = "plain" // or a member of a multi lock, or a fair lock without a queue
	Fair   Kind = "fair"  // it has a queue
	Shared Kind = "rw"    // Redisson's read/write lock
	Other  Kind = "other" // there is something else under this name

	// Reader.Count tells these apart.
	Semaphore Kind = "semaphore"
	Permits   Kind = "permits" // a semaphore whose permits have ids
	Latch     Kind = "latch"
	Number    Kind = "number" // a semaphore or a latch that nobody waits for, or any other counter
)

// A Lock is what Redis has of one lock, all of it at the same moment.
type Lock struct {
	Name    string
	Kind    Kind
	Holders []Holder      // none if it is free; only a read/write lock and a semaphore have several
	TTL     time.Duration // what is left of the lease; NoLease if it has none
	Queue   []Place       // of a fair lock: who waits, the next one first

	Value *int64 // of a semaphore: free permits; of a latch: what is still to be counted down; nil: nobody has set it
	More  int    // holders that were left out: of a read/write lock and a semaphore a thousand are told
}

// NoLease is the TTL of a lock that stays until it is unlocked.
const NoLease time.Duration = -1

// A Holder is an owner, "<client>:<number>", and how often it has to unlock; of a semaphore, how many permits it has, or the id of one.
type Holder struct {
	Owner  string
	Count  int
	Writes bool          // of a read/write lock
	Left   time.Duration // of a semaphore: the permits are its for so long; NoLease: for ever; 0: it is over, and they count as free
}

// ClientOf is the part of an owner that says which client it is.
func ClientOf(owner string) string {
	client, _, _ := strings.Cut(owner, ":")
	return client
}

// A Place is where an owner stands in a queue.
type Place struct {
	Owner string
	Kept  time.Duration // for so long, if the owner does not renew it; 0: it will be dropped
}

// A Reader looks at the locks of one Redis.
type Reader struct {
	rdb    redis.UniversalClient
	prefix string
}

// New makes a reader. The prefix is what the users' name mapper puts before each name.
func New(rdb redis.UniversalClient, prefix string) *Reader { return &Reader{rdb, prefix} }

//go:embed look.lua
var lookScript string

var look = redis.NewScript(lookScript)

// Locks tells of each of these names, in one round trip. With a Gap, those are left out of which nothing is known.
func (r *Reader) Locks(ctx context.Context, names ...string) ([]Lock, error) {
	var all [][]string
	for _, name := range names {
		key := r.prefix + name
		all = append(all, r.reachable(key, keys.Queue(key), keys.Timeout(key)))
	}
	answers := r.run(ctx, look, all)
	var locks []Lock
	var missing []string
	var silence error
	for i, name := range names {
		l, err := read(name, answers[i])
		if err = r.gap(ctx, err); ButGap(err) != nil {
			return nil, fmt.Errorf("inspect %q: %w", name, err)
		} else if err != nil {
			missing, silence = append(missing, name), errors.Unwrap(err)
			continue
		}
		locks = append(locks, l)
	}
	if silence != nil {
		return locks, Gap{fmt.Errorf("inspect %q: %w", short(missing), silence)}
	}
	return locks, nil
}

// short is the first of many names, for an error.
func short(names []string) []string { return names[:min(len(names), 3)] }

// run runs a script for each of these sets of keys. Its text goes only to a server that does not have it yet.
func (r *Reader) run(ctx context.Context, script *redis.Script, all [][]string) []*redis.Cmd {
	answers := make([]*redis.Cmd, len(all))
	_, _ = r.rdb.Pipelined(ctx, func(p redis.Pipeliner) error { // each has its error
		for i, keys := range all {
			answers[i] = script.EvalSha(ctx, p, keys)
		}
		return nil
	})
	unknown := func(answer *redis.Cmd) bool { return redis.HasErrorPrefix(answer.Err(), "NOSCRIPT") }
	if !slices.ContainsFunc(answers, unknown) {
		return answers
	}
	_, _ = r.rdb.Pipelined(ctx, func(p redis.Pipeliner) error {
		for i, keys := range all {
			if unknown(answers[i]) {
				answers[i] = script.Eval(ctx, p, keys)
			}
		}
		return nil
	})
	return answers
}

// hasCompanions tells whether something may stand beside a key. On a cluster some odd names end in two slots, and then nothing does.
func (r *Reader) hasCompanions(key string) bool {
	_, cluster := r.rdb.(*redis.ClusterClient)
	return !cluster || keys.InOneSlot(key)
}

// reachable are a key and its companions. Where there are none no script may ask for them, and the key stands for each.
func (r *Reader) reachable(key string, companions ...string) []string {
	if !r.hasCompanions(key) {
		for i := range companions {
			companions[i] = key
		}
	}
	return append([]string{key}, companions...)
}

// read makes a lock of the script's answer.
func read(name string, answer *redis.Cmd) (Lock, error) {
	parts, err := answer.Slice()
	if err != nil {
		return Lock{}, err
	}
	if len(parts) != 7 {
		return Lock{}, fmt.Errorf("the script answered %v", parts)
	}
	kind, _ := parts[0].(string)
	ttl, _ := parts[1].(int64)
	now, _ := parts[5].(int64)
	l := Lock{Name: name, Queue: places(texts(parts[3]), texts(parts[4]), now)}
	holders, ok := holdersOf(texts(parts[2]))
	switch {
	case kind != "none" && !ok:
		l.Kind = Other
		return l, nil
	case len(l.Queue) > 0:
		l.Kind = Fair
	case slices.Contains(texts(parts[2]), modeField):
		l.Kind = Shared
	case kind == "none":
		l.Kind = Free
	default:
		l.Kind = Plain
	}
	more, _ := parts[6].(int64)
	l.Holders, l.More = holders, int(more)
	if kind != "none" {
		l.TTL = max(NoLease, time.Duration(ttl)*time.Millisecond)
	}
	return l, nil
}

var owner = regexp.MustCompile(`^[A-Za-z0-9_.-]{1,64}:[0-9]+$`)

// modeField is what a read/write lock has beside its owners.
const modeField = "mode"

// mayBeLock tells whether these are the fields of one.
func mayBeLock(fields []string) bool {
	for _, field := range fields {
		if field != modeField && !owner.MatchString(strings.TrimSuffix(field, ":write")) {
			return false
		}
	}
	return len(fields) > 0
}

// holdersOf reads the fields of a hash and their values. What has none, or one that is not
// an owner's, is not a lock.
func holdersOf(fields []string) (holders []Holder, ok bool) {
	shared := slices.Contains(fields, modeField)
	for i := 0; i+1 < len(fields); i += 2 {
		if fields[i] == modeField {
			continue
		}
		name, writes := strings.CutSuffix(fields[i], ":write")
		count, err := strconv.Atoi(fields[i+1])
		if err != nil || count < 1 || writes && !shared || !owner.MatchString(name) {
			return nil, false
		}
		holders = append(holders, Holder{Owner: name, Count: count, Writes: writes})
	}
	return holders, len(holders) > 0
}

// places reads a queue and the moments until which places are kept.
func places(queue, scores []string, now int64) []Place {
	till := map[string]float64{}
	for i := 0; i+1 < len(scores); i += 2 {
		till[scores[i]], _ = strconv.ParseFloat(scores[i+1], 64)
	}
	var all []Place
	for _, owner := range queue {
		all = append(all, Place{owner, max(0, time.Duration(till[owner]-float64(now))*time.Millisecond)})
	}
	return all
}

func texts(part any) []string {
	list, _ := part.([]any)
	all := make([]string, len(list))
	for i := range list {
		all[i] = fmt.Sprint(list[i])
	}
	return all
}
