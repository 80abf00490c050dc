package redistest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
)

// MasterOf returns the running master that claims the key's slot, or nil if none does, as
// during a failover. If two claim it, it returns the one with the higher epoch, which
// will prevail.
func (c *Cluster) MasterOf(key string) *Server {
	ctx, cancel := context.WithTimeout(context.Background(), probeTimeout)
	defer cancel()
	var master *Server
	epoch := -1
	for node, self := range c.ownLines(ctx) {
		slot, err := node.Do(ctx, "CLUSTER", "KEYSLOT", key).Int()
		if err == nil && self.has("master") && self.serves(slot) && self.epoch > epoch {
			master, epoch = node, self.epoch
		}
	}
	return master
}

// ReplicasOf returns the running replicas of a master.
func (c *Cluster) ReplicasOf(master *Server) []*Server {
	ctx, cancel := context.WithTimeout(context.Background(), probeTimeout)
	defer cancel()
	id, _ := c.id(master)
	var replicas []*Server
	ownLines := c.ownLines(ctx)
	for _, node := range c.Nodes {
		if self, ok := ownLines[node]; ok && self.master == id {
			replicas = append(replicas, node)
		}
	}
	return replicas
}

// ownLines returns each running node's line about itself in CLUSTER NODES.
func (c *Cluster) ownLines(ctx context.Context) map[*Server]nodeLine {
	lines := make([]nodeLine, len(c.Nodes))
	_ = concurrently(len(c.Nodes), func(i int) error {
		if !c.Nodes[i].Running() {
			return nil
		}
		known, err := c.Nodes[i].clusterNodes(ctx)
		for _, line := range known {
			if line.has("myself") {
				lines[i] = line
			}
		}
		return err // a node that does not reply is omitted
	})
	ownLines := map[*Server]nodeLine{}
	for i, line := range lines {
		if line.id != "" {
			ownLines[c.Nodes[i]] = line
		}
	}
	return ownLines
}

// MoveSlot moves a slot with its keys from one master to another.
func (c *Cluster) MoveSlot(t testing.TB, slot int, from, to *Server) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), clusterTimeout)
	defer cancel()
	if err := errors.Join(c.BeginMove(ctx, slot, from, to), c.FinishMove(ctx, slot, from, to)); err != nil {
		t.Fatal(err)
	}
}

// NeedAtomicMigration skips a test on a server without atomic slot migration.
func NeedAtomicMigration(t testing.TB) {
	t.Helper()
	if isValkey() {
		NeedRedis(t, 9, 0, "CLUSTER MIGRATESLOTS")
	} else {
		NeedRedis(t, 8, 4, "CLUSTER MIGRATION")
	}
}

// MoveSlotAtomically moves a slot with the server's atomic slot migration. It returns
// once every running node knows the new owner. See NeedAtomicMigration.
func (c *Cluster) MoveSlotAtomically(t testing.TB, slot int, from, to *Server) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), clusterTimeout)
	defer cancel()
	toID, _ := c.id(to)
	driver, command := to, []any{"CLUSTER", "MIGRATION", "IMPORT", slot, slot}
	if isValkey() {
		driver, command = from, []any{"CLUSTER", "MIGRATESLOTS", "SLOTSRANGE", slot, slot, "NODE", toID}
	}
	// A node refuses while it is still finishing the slot's previous migration.
	if err := poll(ctx, func() error { return driver.Do(ctx, command...).Err() }); err != nil {
		t.Fatal(driver.wrapError("start a migration on", err))
	}
	c.AwaitOwner(t, slot, to)
}

// AwaitOwner waits until every running node knows that owner serves the slot.
func (c *Cluster) AwaitOwner(t testing.TB, slot int, owner *Server) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), clusterTimeout)
	defer cancel()
	id, _ := c.id(owner)
	err := poll(ctx, func() error {
		return c.eachRunning(func(ctx context.Context, node *Server) error {
			known, err := node.clusterNodes(ctx)
			if err == nil && !slices.ContainsFunc(known, func(l nodeLine) bool { return l.id == id && l.serves(slot) }) {
				err = fmt.Errorf("redistest: %s does not know that %s serves slot %d", node.Addr(), owner.Addr(), slot)
			}
			return err
		})
	})
	if err != nil {
		t.Fatal(err)
	}
}

// BeginMove starts the migration of a slot. The source then replies with ASK for keys
// that it does not have, and with TRYAGAIN if it has only some of a command's keys.
// Before Redis 7.0, it replies with ASK in that case too, and the target with TRYAGAIN.
func (c *Cluster) BeginMove(ctx context.Context, slot int, from, to *Server) error {
	fromID, ok1 := c.id(from)
	toID, ok2 := c.id(to)
	if !ok1 || !ok2 {
		return errors.New("redistest: move a slot: not a node of this cluster")
	}
	if err := to.Do(ctx, "CLUSTER", "SETSLOT", slot, "IMPORTING", fromID).Err(); err != nil {
		return to.wrapError(fmt.Sprintf("import slot %d to", slot), err)
	}
	err := from.Do(ctx, "CLUSTER", "SETSLOT", slot, "MIGRATING", toID).Err()
	return from.wrapError(fmt.Sprintf("migrate slot %d from", slot), err)
}

// MoveKeys migrates keys after BeginMove. It skips keys that the source does not have.
func (c *Cluster) MoveKeys(ctx context.Context, from, to *Server, keys ...string) error {
	if len(keys) == 0 {
		return nil
	}
	command := []any{"MIGRATE", "127.0.0.1", to.Port, "", 0, 5000, "KEYS"}
	for _, key := range keys {
		command = append(command, key)
	}
	return from.wrapError("migrate keys from", from.Do(ctx, command...).Err())
}

// FinishMove migrates the slot's remaining keys and assigns the slot to the target. The
// running masters know the new owner when it returns, and replicas learn it within a
// second. It times out after 30 s.
func (c *Cluster) FinishMove(ctx context.Context, slot int, from, to *Server) error {
	ctx, cancel := context.WithTimeout(ctx, clusterTimeout)
	defer cancel()
	for {
		keys, err := from.Do(ctx, "CLUSTER", "GETKEYSINSLOT", slot, 100).StringSlice()
		if err != nil {
			return from.wrapError("list keys of", err)
		}
		if len(keys) == 0 {
			break
		}
		if err := c.MoveKeys(ctx, from, to, keys...); err != nil {
			return err
		}
	}
	toID, _ := c.id(to)
	ownLines := c.ownLines(ctx)
	// Update the target first. Otherwise, each node would redirect clients to the other.
	for _, node := range append([]*Server{to, from}, c.Nodes...) {
		if !ownLines[node].has("master") {
			continue
		}
		if err := node.Do(ctx, "CLUSTER", "SETSLOT", slot, "NODE", toID).Err(); err != nil {
			return node.wrapError(fmt.Sprintf("move slot %d on", slot), err)
		}
	}
	return nil
}
