package script

import (
	"testing"
	"time"
)

func TestARefusalForEvictionNeedsTwoRecentReadingsOfOneServer(t *testing.T) {
	type reading struct {
		sent, evicted int64 // sent is in milliseconds
		server        string
	}
	const grants, delays, refuses = "grants", "delays", "refuses"
	for name, c := range map[string]struct {
		readings []reading // in the order of their replies
		want     string
	}{
		"no eviction":                 {[]reading{{0, 0, "a"}}, grants},
		"a first reading":             {[]reading{{0, 7, "a"}}, delays},
		"concurrent first readings":   {[]reading{{0, 7, "a"}, {5, 7, "a"}}, delays},
		"a steady count":              {[]reading{{0, 7, "a"}, {1000, 7, "a"}}, grants},
		"a growing count":             {[]reading{{0, 7, "a"}, {250, 8, "a"}}, refuses},
		"the first eviction":          {[]reading{{0, 0, "a"}, {500, 1, "a"}}, refuses},
		"between evictions":           {[]reading{{0, 7, "a"}, {500, 8, "a"}, {3000, 8, "a"}}, refuses},
		"after the evictions":         {[]reading{{0, 7, "a"}, {500, 8, "a"}, {3500, 8, "a"}}, grants},
		"growth while idle":           {[]reading{{0, 7, "a"}, {60_000, 8, "a"}}, delays},
		"no growth while idle":        {[]reading{{0, 7, "a"}, {60_000, 7, "a"}}, grants},
		"a reset":                     {[]reading{{0, 7, "a"}, {1000, 0, "a"}}, grants},
		"a reset and an eviction":     {[]reading{{0, 7, "a"}, {500, 1, "a"}}, delays},
		"a reset during evictions":    {[]reading{{0, 7, "a"}, {500, 8, "a"}, {1000, 0, "a"}}, refuses},
		"a higher count elsewhere":    {[]reading{{0, 7, "a"}, {500, 90, "b"}}, delays},
		"a failover during evictions": {[]reading{{0, 7, "a"}, {500, 8, "a"}, {1000, 0, "b"}}, grants},
		"a late reply":                {[]reading{{5000, 8, "a"}, {0, 7, "a"}, {6000, 8, "a"}}, grants},
		"a late reply of an old one":  {[]reading{{500, 7, "b"}, {1000, 8, "b"}, {0, 0, "a"}}, refuses},
	} {
		f, p, start := new(Confirmer), &primary{primaryState: new(primaryState)}, time.Now()
		for _, r := range c.readings {
			m := memoryReading{policy: "volatile-lru", evicted: r.evicted, endangered: true}
			f.recordMemory(p, m, r.server, start.Add(time.Duration(r.sent)*time.Millisecond))
		}
		got := grants
		if err := p.memory.Load().refusal(); WouldBeEvicted(err) {
			got = refuses
		} else if GraceOf(err) != nil {
			got = delays
		}
		if got != c.want {
			t.Errorf("%s: got a server that %s, want one that %s", name, got, c.want)
		}
	}
}
