package main

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
)

// A topology is the number of connected replicas of each master. It is empty if that is
// unknown.
type topology []int

// readTopology returns an empty topology if any master does not report its replicas.
func readTopology(ctx context.Context, rdb redis.UniversalClient) topology {
	var (
		mu    sync.Mutex
		found topology
	)
	read := func(ctx context.Context, master *redis.Client) error {
		n, err := connectedReplicas(ctx, master)
		mu.Lock()
		defer mu.Unlock()
		found = append(found, n)
		return err
	}
	var err error
	switch rdb := rdb.(type) {
	case *redis.ClusterClient:
		err = rdb.ForEachMaster(ctx, read)
	case *redis.Client:
		err = read(ctx, rdb)
	}
	if err != nil {
		return nil
	}
	return found
}

var connectedReplicasField = regexp.MustCompile(`(?m)^connected_slaves:(\d+)`)

func connectedReplicas(ctx context.Context, master *redis.Client) (int, error) {
	info, err := master.Info(ctx, "replication").Result()
	if err != nil {
		return 0, err
	}
	field := connectedReplicasField.FindStringSubmatch(info)
	if field == nil {
		return 0, errors.New("INFO does not report connected_slaves")
	}
	return strconv.Atoi(field[1])
}

// majorityAcks returns the fewest replicas that, with their master, are a majority of
// every shard. With fewer, a replaced master and its successor could both collect enough
// acknowledgements.
func (t topology) majorityAcks() (acks int) {
	for _, replicas := range t {
		acks = max(acks, (replicas+1)/2)
	}
	return acks
}

// String describes a topology that is not empty.
func (t topology) String() string {
	fewest, most := slices.Min(t), slices.Max(t)
	replicas := cli.Plural(most, "replica")
	if most == 0 {
		replicas = "no replicas"
	} else if fewest < most {
		replicas = fmt.Sprintf("%d to %s", fewest, cli.Plural(most, "replica"))
	}
	if len(t) == 1 {
		return "a master with " + replicas
	}
	return fmt.Sprintf("%d shards with %s each", len(t), replicas)
}

// advice recommends settings that preserve mutual exclusion on this topology, for
// clients with this lease. grace is their grace period, or 0 if none protects them.
func (t topology) advice(lease, grace time.Duration) string {
	const guide = "The delay must cover every client's longest lease; see\n" + failoverGuide + ".\n"
	if len(t) == 0 {
		return "Cannot count replicas without INFO, which --recovery-delay also needs.\n" +
			"To preserve mutual exclusion across restarts and failovers, see\n" + failoverGuide + ".\n"
	}
	acks, fewest := t.majorityAcks(), slices.Min(t)
	settings := fmt.Sprintf("--recovery-delay %v", lease)
	events, caveat := "restarts and failovers", ""
	switch {
	case acks == 0:
		events = "restarts"
	case acks < fewest: // a shard can lose any one node
		settings += fmt.Sprintf(" --replica-acks %d", acks)
	case acks == fewest:
		caveat = fmt.Sprintf("Add --replica-acks %d to also prevent a split brain. Locking then stops while a\n"+
			"master has too few replicas, which can follow the loss of any one node.\n", acks)
	default:
		caveat = fmt.Sprintf("A split brain remains possible. --replica-acks %d would prevent it, but needs\n"+
			"at least %s in every shard.\n", acks, cli.Plural(acks, "replica"))
	}
	purpose := "To preserve mutual exclusion across " + events
	if grace > 0 {
		purpose = fmt.Sprintf("A grace period of %v preserves mutual exclusion across most %s.\n"+
			"For stronger protection, at a cost in availability", shortDuration(grace), events)
	}
	return fmt.Sprintf("Found %v.\n%s, use:\n  %s\n%s%s", t, purpose, settings, caveat, guide)
}
