package main

import (
	"strings"
	"testing"

	"github.com/holdfast-go/holdfast/internal/script"
)

// A topology is the number of replicas of each shard. The advice describes it, and
// recommends a recovery delay and, if there are enough replicas, a value for
// --replica-acks. It always refers to docs/failover.md.
func TestCheckAdviceDependsOnTheNumberOfReplicas(t *testing.T) {
	const delay = "\n  --recovery-delay 30s"
	for _, c := range []struct {
		replicas topology
		parts    []string
	}{
		{nil, []string{"Cannot count replicas"}},
		{topology{0}, []string{"a master with no replicas", delay + "\nThe delay"}},
		{topology{1}, []string{"a master with 1 replica.", delay + "\nAdd --replica-acks 1 "}},
		{topology{2}, []string{"a master with 2 replicas", delay + " --replica-acks 1\n"}},
		{topology{3}, []string{delay + " --replica-acks 2\n"}},
		{topology{4}, []string{delay + " --replica-acks 2\n"}},
		{topology{5}, []string{delay + " --replica-acks 3\n"}},
		{topology{0, 0, 0}, []string{"3 shards with no replicas each", delay + "\nThe delay"}},
		{topology{1, 1, 1}, []string{"3 shards with 1 replica each", delay + "\nAdd --replica-acks 1 "}},
		{topology{2, 2, 2}, []string{delay + " --replica-acks 1\n"}},
		{topology{2, 1, 2}, []string{"3 shards with 1 to 2 replicas each", delay + "\nAdd --replica-acks 1 "}},
		{topology{2, 3, 2}, []string{delay + "\nAdd --replica-acks 2 "}},
		{topology{1, 0, 1}, []string{delay + "\nA split brain", "at least 1 replica in every shard"}},
		{topology{1, 3}, []string{delay + "\nA split brain", "at least 2 replicas in every shard"}},
	} {
		got := c.replicas.advice(defaultLease, script.DefaultGrace)
		for _, part := range append(c.parts, "docs/failover.md") {
			if !strings.Contains(got, part) {
				t.Errorf("%v: got\n%swant %q in it", []int(c.replicas), got, part)
			}
		}
	}
}
