package upgrade

import (
	"context"
	"errors"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/presence"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// Format 4 adds fields to the client key and the recovery marker. The old CLI's show must
// still name the client. Whichever version writes the marker, both refuse to lock during
// the recovery delay (the CLI with status 69), and neither restarts the delay. The latch
// scenario covers latch generations.
func TestFormat3IgnoresTheFieldsOfFormat4(t *testing.T) {
	redistest.Long(t)
	t.Parallel()
	cli := format3CLI.path(t)
	runOld := func(server *redistest.Server, args ...string) (output string, status int) {
		cmd := exec.Command(cli, append([]string{args[0], "--redis", server.Addr()}, args[1:]...)...)
		out, _ := cmd.CombinedOutput()
		return string(out), cmd.ProcessState.ExitCode()
	}

	t.Run("client key", func(t *testing.T) {
		t.Parallel()
		server := redistest.Start(t)
		shop := newObserver(t, server, "shop")
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan struct{})
		defer func() { cancel(); <-done }()
		go func() {
			defer close(done)
			_ = shop.RLock("a").Do(ctx, func(context.Context) error {
				_, err := shop.RLock("a").Lock(ctx) // waits for itself
				return err
			})
		}()
		redistest.Eventually(t, redistest.HangTimeout, "the hold has acquirer_waits", func() bool {
			holds, _ := server.Do(ctx, "HGET", presence.KeyPrefix+shop.id, "holds").Text()
			return strings.Contains(holds, `"acquirer_waits"`)
		})
		if out, status := runOld(server, "show", "a"); status != 0 || !strings.Contains(out, "shop") {
			t.Errorf("show: got status %d and %q, want it to name the client", status, out)
		}
	})

	for name, oldIsFirst := range map[string]bool{"marker of format 3": true, "marker of format 4": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := redistest.Start(t)
			client, err := holdfast.New(server.Client(t), holdfast.WithRecoveryDelay(time.Hour))
			if err != nil {
				t.Fatal(err)
			}
			defer client.Close()
			var starts [2]string
			for i := range starts {
				if (i == 0) == oldIsFirst {
					if out, status := runOld(server, "run", "a", "-n", "--recovery-delay", "1h", "--", "true"); status != 69 {
						t.Errorf("the old version during the delay: got status %d and %q, want 69", status, out)
					}
				} else if _, err := client.RLock("a").TryLock(t.Context(), 0, 0); !errors.Is(err, holdfast.ErrUnavailable) {
					t.Errorf("this version during the delay: got %v, want ErrUnavailable", err)
				}
				starts[i], _ = server.Do(t.Context(), "HGET", "holdfast_recovery", "0").Text()
			}
			if starts[0] == "" || starts[0] != starts[1] {
				t.Errorf("got the starts %q, want both versions to share one delay", starts)
			}
		})
	}
}
