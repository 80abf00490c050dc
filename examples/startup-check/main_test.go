package main

import (
	"errors"
	"log/slog"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

func TestAMisconfigurationPreventsStartupButAnOutageDoesNot(t *testing.T) {
	for name, c := range map[string]struct {
		server []string
		down   bool
		want   holdfast.FindingKind // empty if the program may start
	}{
		"a healthy server": {},
		"an outage":        {down: true},
		"free memory":      {server: []string{"--maxmemory", "1gb", "--maxmemory-policy", "volatile-lru"}},
		"no free memory":   {server: []string{"--maxmemory", "100kb"}, want: holdfast.FindingRefused},
	} {
		redistest.RunVirtual(t, name, func(t *testing.T) {
			server := redistest.Start(t, c.server...)
			rdb := redistest.NewClient(&redis.Options{Addr: server.Addr(), DialerRetries: 1})
			defer rdb.Close()
			client, err := holdfast.New(rdb, holdfast.WithLogger(slog.New(slog.DiscardHandler)))
			if err != nil {
				t.Fatal(err)
			}
			defer client.Close()
			if c.down {
				server.Kill()
			}
			var findings holdfast.Findings
			err = checkRedis(t.Context(), client)
			if c.want == "" && err != nil || c.want != "" && (!errors.As(err, &findings) || findings[0].Kind != c.want) {
				t.Errorf("got %v, want a finding of kind %q", err, c.want)
			}
		})
	}
}
