package inspect

import (
	"context"
	_ "embed"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/internal/keys"
)

// A Limiter is the state of a rate limiter, apart from its free permits in Lock.Value.
type Limiter struct {
	// Problem describes a stored value that is invalid, and is safe to print. If it is set,
	// no other field is.
	Problem string

	Rate      int64
	Interval  time.Duration
	PerClient bool          // each client has its own allowance, which is not read
	KeepAlive time.Duration // 0 if there is none
	TTL       time.Duration // or NoLease

	Next    time.Duration // until a used permit returns; 0 if none is used
	Waiters *int          // holdfast clients with an unexpired claim, up to MaxClaims; nil if unknown

	// A figure is only a lower bound if computing it would read too much of the log.
	FreeAtLeast, NextAtLeast bool
}

// MaxClaims is the number of waiting clients that a rate limiter records.
const MaxClaims = 128

//go:embed read_limiter.lua
var limiterSource string

var limiterScript = redis.NewScript(limiterSource)

// mayBeLimiter reports whether these may be all the fields of a rate limiter's hash.
func mayBeLimiter(fields []string) bool {
	return len(fields) >= 3 && !slices.ContainsFunc(fields, func(field string) bool {
		return field != "rate" && field != "interval" && field != "type" && field != "keepAliveTime"
	})
}

// readLimiters returns the rate limiters among these keys, by key.
func (r *Reader) readLimiters(ctx context.Context, candidates []string) (map[string]Lock, error) {
	if len(candidates) == 0 {
		return nil, nil
	}
	var keySets [][]string
	for _, key := range candidates {
		keySets = append(keySets, r.scriptKeys(key, keys.RateCounter(key), keys.RateLog(key), keys.RateTurns(key)))
	}
	found := map[string]Lock{}
	for i, reply := range r.runScript(ctx, limiterScript, keySets) {
		l, err := parseLimiter(strings.TrimPrefix(candidates[i], r.prefix), reply)
		if err != nil {
			return found, fmt.Errorf("inspect %q: %w", l.Name, err)
		} else if l.Kind == RateLimiter {
			found[candidates[i]] = l
		}
	}
	return found, nil
}

// parseLimiter decodes the reply of read_limiter.lua.
func parseLimiter(name string, reply *redis.Cmd) (Lock, error) {
	l := Lock{Name: name, Kind: RateLimiter}
	switch parts := toStrings(reply.Val()); len(parts) {
	case 0:
		return Lock{Name: name, Kind: Other}, reply.Err()
	case 1:
		l.Limiter = &Limiter{Problem: parts[0]}
		return l, nil
	case 2:
		l.Limiter = &Limiter{Problem: "the " + parts[0] + " is " + Quoted(parts[1])}
		return l, nil
	}
	v, err := reply.Int64Slice()
	if err != nil || len(v) != 10 {
		return l, fmt.Errorf("unexpected script reply %v", reply.Val())
	}
	ms := func(n int64) time.Duration { return time.Duration(n) * time.Millisecond }
	l.Limiter = &Limiter{
		Rate: v[0], Interval: ms(v[1]), PerClient: v[2] == 1, KeepAlive: ms(v[3]), TTL: max(NoLease, ms(v[4])),
		FreeAtLeast: v[6] == 1, Next: ms(v[7]), NextAtLeast: v[8] == 1,
	}
	if !l.Limiter.PerClient {
		l.Value = &v[5]
	}
	if claims := int(v[9]); claims >= 0 {
		l.Limiter.Waiters = &claims
	}
	return l, nil
}

// recognizeLimiters updates in place the entries of locks that are rate limiters or their
// auxiliary keys.
func (r *Reader) recognizeLimiters(ctx context.Context, locks []Lock) error {
	var others []string
	for _, l := range locks {
		if l.Kind == Other {
			others = append(others, r.prefix+l.Name)
		}
	}
	limiters, err := r.readLimiters(ctx, others)
	for i := 0; i < len(locks) && err == nil; i++ {
		l := locks[i]
		if limiter, ok := limiters[r.prefix+l.Name]; ok {
			locks[i] = limiter
		} else if l.Kind == Other || l.Kind == Free || l.Kind == Number {
			if l.PartOf, err = r.LimiterOf(ctx, l.Name); l.PartOf != "" {
				locks[i] = Lock{Name: l.Name, Kind: Other, PartOf: l.PartOf}
			}
		}
	}
	return err
}

// The auxiliary keys of a rate limiter. The group is its key, with a hash tag.
var (
	sharedLimiterKey    = regexp.MustCompile(`(?s)^(.*\{.*):(?:value|permits|holdfast_(?:turns|origin|forgotten))$`)
	perClientLimiterKey = regexp.MustCompile(`(?s)^(.*\{.*):(?:value|permits|holdfast_rate):[^:]+$`)
)

// LimiterOf returns the name of the rate limiter that uses name for an auxiliary key, or
// "". That key need not exist at the moment. It contacts Redis only if name has the form
// of such a key.
func (r *Reader) LimiterOf(ctx context.Context, name string) (string, error) {
	for _, form := range []*regexp.Regexp{sharedLimiterKey, perClientLimiterKey} {
		match := form.FindStringSubmatch(r.prefix + name)
		if match == nil {
			continue
		}
		candidates := candidateKeys(match[1])
		limiters, err := r.readLimiters(ctx, candidates)
		if err != nil {
			return "", err
		}
		for _, key := range candidates {
			if l, ok := limiters[key]; ok && (form == sharedLimiterKey || l.Limiter.PerClient || l.Limiter.Problem != "") {
				return l.Name, nil
			}
		}
	}
	return "", nil
}
