package pubsub

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

func TestIdleChannelsAreUnsubscribedInBatches(t *testing.T) {
	t.Parallel()
	redistest.Virtual(t, func(t *testing.T) {
		server := redistest.Start(t)
		m := start(t, server.Client(t), Config{Linger: time.Second})
		m.confirmed(t, "kept")
		busy := m.confirmed(t, "busy")
		for i := range 30 {
			m.confirmed(t, fmt.Sprint(i)).Close()
			time.Sleep(50 * time.Millisecond)
		}
		busy.CloseNow() // halfway between two batches
		time.Sleep(50 * time.Millisecond)
		if n := numsub(t, server, "busy"); n != 0 {
			t.Errorf("got %d subscribers after CloseNow, want 0", n)
		}
		time.Sleep(2 * time.Second)
		if n := m.subscribed.Load(); n != 1 {
			t.Errorf("got %d channels after twice the linger time, want 1", n)
		}
		info, _ := server.Do(t.Context(), "INFO", "commandstats").Text()
		_, stats, _ := strings.Cut(info, "cmdstat_unsubscribe:")
		var calls int
		if _, err := fmt.Sscanf(stats, "calls=%d", &calls); err != nil || calls > 4 {
			t.Errorf("got %d calls of UNSUBSCRIBE (%v), want at most 4", calls, err)
		}
	})
}
