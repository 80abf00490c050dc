package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"
)

// A histogram counts durations in buckets whose bounds grow by 10%.
type histogram struct {
	buckets map[int]int
	n       int
	longest time.Duration
}

func (s *histogram) add(d time.Duration) {
	if s.buckets == nil {
		s.buckets = map[int]int{}
	}
	bucket := 0
	for bound := 10 * time.Microsecond; bound < d; bound += bound / 10 {
		bucket++
	}
	s.buckets[bucket]++
	s.n++
	s.longest = max(s.longest, d)
}

func (s *histogram) merge(o histogram) {
	if s.buckets == nil {
		s.buckets = map[int]int{}
	}
	for bucket, n := range o.buckets {
		s.buckets[bucket] += n
	}
	s.n += o.n
	s.longest = max(s.longest, o.longest)
}

// quantile returns an upper bound of the q-quantile, accurate to 10%.
func (s *histogram) quantile(q float64) time.Duration {
	rest := int(q * float64(s.n))
	bound, bucket := 10*time.Microsecond, 0
	for _, c := range slices.Sorted(maps.Keys(s.buckets)) {
		for ; bucket < c; bucket++ {
			bound += bound / 10
		}
		if rest -= s.buckets[c]; rest < 0 {
			return min(bound, s.longest)
		}
	}
	return s.longest
}

func (s histogram) MarshalJSON() ([]byte, error) {
	return json.Marshal(map[string]any{
		"n": s.n, "p50": s.quantile(0.5), "p99": s.quantile(0.99), "p999": s.quantile(0.999), "max": s.longest,
	})
}

func (s histogram) String() string {
	return fmt.Sprintf("p50 %v, p99 %v, p99.9 %v, max %v", roundDuration(s.quantile(0.5)),
		roundDuration(s.quantile(0.99)), roundDuration(s.quantile(0.999)), roundDuration(s.longest))
}
