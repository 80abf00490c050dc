package main

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/connection"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/lockstatus"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// On a single server, Sentinel and a cluster, ls, show and top report holders and
// waiters. unlock releases a lock only from the named owner, who gets ErrLost, and the
// waiter acquires it. show, unlock, wait and run distinguish held from free locks by
// their exit status, and check describes the topology.
func TestTheLockCommandsWorkOnEveryDeployment(t *testing.T) {
	t.Parallel()
	topologies := map[string]string{"single": "a master with no replicas", "sentinel": "a master with 1 replica", "cluster": "3 shards with no replicas"}
	for name, connect := range deployments {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			url, rdb := connect(t)
			billing, shop := newClient(t, rdb, "billing-7", earlyClientInfo, holdfast.WithClientInfo("billing, eu-1")), newClient(t, rdb, "shop-1", earlyClientInfo)
			hold, fair := lock(t, billing.RLock("orders:42")), lock(t, billing.FairLock("stock"))
			next := startWaiter(t, shop.RLock("orders:42"))
			startWaiter(t, shop.FairLock("stock"))
			redistest.Eventually(t, 20*time.Second, "both clients publish their holds and waits", func() bool {
				published := rdb.HGet(t.Context(), "holdfast_client:billing-7", "holds").Val() + rdb.HGet(t.Context(), "holdfast_client:shop-1", "waits").Val()
				return strings.Count(published, `"lock"`) == 4
			})

			status, out, _ := runCLI(t, url, "ls", "orders:*")
			want(t, "ls", status, cli.ExitOK, out, "NAME ", "orders:42 ", "billing, eu-1 ")
			if strings.Contains(out, "stock") {
				t.Errorf("ls of a pattern: got\n%s\nwant no other lock", out)
			}
			status, out, _ = runCLI(t, url, "show", "orders:42", "stock")
			want(t, "show", status, cli.ExitOK, out, "billing, eu-1 on ", hold.Owner(), fair.Owner(), "since ", "renewed ", "waiters  1", ", waiting for ")

			var statuses []lockstatus.Status
			status, out, _ = runCLI(t, url, "show", "-o", "json", "stock")
			if err := json.Unmarshal([]byte(out), &statuses); err != nil || status != cli.ExitOK {
				t.Fatalf("json: got %d, %v:\n%s", status, err, out)
			}
			if s := statuses[0]; s.Kind != "fair" || s.Holders[0].Client.Name != "billing, eu-1" || *s.Holders[0].HeldMS < 3000 || len(s.Waiting) != 1 || s.Waiting[0].Client.ID != "shop-1" || *s.Waiting[0].WaitsMS < 3000 {
				t.Errorf("json: got %+v, want a fair lock with its holder, its waiter and their ages", s)
			}

			status, _, stderr := runCLI(t, url, "unlock", "orders:42", "--owner", "shop-1:1")
			want(t, "unlock of another owner", status, cli.ExitOtherOwner, stderr, hold.Owner())
			status, _, stderr = runCLI(t, url, "unlock", "orders:42")
			want(t, "unlock without a terminal", status, cli.ExitUsage, stderr, "--owner")
			status, _, stderr = runCLI(t, url, "unlock", "orders:42", "--owner", hold.Owner())
			want(t, "unlock", status, cli.ExitOK, stderr, "orders:42 was released (holder: billing, eu-1 ")
			select {
			case h := <-next:
				defer h.Unlock(context.Background())
			case <-time.After(10 * time.Second):
				t.Fatal("timed out waiting for: the waiter acquires the lock")
			}
			if <-hold.Done(); !errors.Is(hold.Err(), holdfast.ErrLost) {
				t.Errorf("the holder: got %v, want ErrLost", hold.Err())
			}
			status, _, stderr = runCLI(t, url, "unlock", "orders:42", "--owner", hold.Owner())
			want(t, "a repeated unlock", status, cli.ExitOtherOwner, stderr, "shop-1:")
			status, _, stderr = runCLI(t, url, "unlock", "nothing", "--yes")
			want(t, "unlock of a free lock", status, cli.ExitFree, stderr, `"nothing" is free`)
			status, out, _ = runCLI(t, url, "show", "nothing")
			want(t, "show of a free lock", status, cli.ExitFree, out, "nothing  free")
			status, _, stderr = runCLI(t, url, "wait", "stock", "--timeout", "3s") // includes the time to connect
			want(t, "wait", status, cli.ExitBusy, stderr, "still held after 3s")
			status, _, stderr = runCLI(t, url, "wait", "nothing")
			want(t, "wait for a free lock", status, cli.ExitOK, stderr)
			status, _, stderr = runCLI(t, url, "check", "--kind", "fair")
			want(t, "check", status, cli.ExitOK, stderr, "no problems", topologies[name])
			status, _, stderr = runCLI(t, url, "run", "stock", "--kind", "fair", "--no-wait", "--", "true")
			want(t, "run under a lock that another owner holds", status, cli.ExitBusy, stderr)
			status, out, stderr = runCLI(t, url, "run", "nothing", "--wait", "20s", "--", "echo", "it ran")
			want(t, "run", status, cli.ExitOK, out+stderr, "it ran\n")

			d, err := (&options{Flags: connection.Flags{URL: url}, stderr: io.Discard}).connect(t.Context())
			if err != nil {
				t.Fatal(err)
			}
			defer d.rdb.Close()
			top := newTop(d, "*")
			top.update(top.readSnapshot(t.Context()))
			if s := top.statuses[0]; top.err != nil || len(top.statuses) != 2 || s.Name != "stock" || s.LongestWait() < 3000 {
				t.Errorf("top: got %+v, %v, want two locks, the one with a waiter first", top.statuses, top.err)
			}
		})
	}
}
