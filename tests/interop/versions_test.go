package interop

import (
	"slices"
	"testing"
	"time"
)

// otherVersions are older versions of Redisson. scripts/interop.sh fetches them.
var otherVersions = []string{"4.7.0", "4.0.0", "3.52.0"}

// versionCases are the cases that cover the stored format and the release messages.
var versionCases = []testCase{
	{"exclusion", "", exclusion},
	{"hold counts", "lock fair write", holdCounts},
	{"force unlock", "lock fair write", forceUnlock},
	{"a foreign unlock is refused", "", foreignUnlock},
	{"names", "lock fair write", names},
	{"many waiters", "", manyWaiters},
	{"queue: served in order", "fair", servedInOrder},
	{"read: shared by both sides", "write", readTogether},
	{"read: downgrade", "write", downgrade},
}

// The basic cases of the locks and the rate limiter also pass with older versions of
// Redisson, on one server and a cluster.
func TestLocksAreSharedWithOlderRedissonVersions(t *testing.T) {
	skipInCore(t)
	for _, version := range otherVersions {
		older, err := startAgent(version)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(older.close)
		if got, err := older.redisson(); err != nil || got != version {
			t.Fatalf("Redisson version: got %q, %v, want %s", got, err, version)
		}
		for _, d := range []*deployment{deployments[0], deployments[len(deployments)-1]} {
			p, err := openRemote(older, "Java", d, settings{})
			if err != nil {
				t.Fatal(err)
			}
			runVersion(t, version, d, p)
			runRateCases(t, d, p, version, append(slices.Clone(rateCases), saturation(10, 100*time.Millisecond, time.Second)))
		}
	}
}

func runVersion(t *testing.T, version string, d *deployment, p client) {
	for _, k := range kinds {
		for _, c := range versionCases {
			if !k.in(c.kinds) {
				continue
			}
			for _, first := range []string{"Go", "Java"} {
				t.Run(version+"/"+caseName(d, k, c.name, first), func(t *testing.T) {
					t.Parallel()
					defer func() { results.addVersion(version, k.name, d, !t.Failed()) }()
					f := newFixture(t, d, k, version+" "+c.name)
					if f.first, f.second = p, d.client(t, "Go", settings{}); first == "Go" {
						f.first, f.second = f.second, f.first
					}
					c.run(f)
				})
			}
		}
	}
}
