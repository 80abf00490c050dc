package main

import (
	"net"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
)

func TestZoneSharesAddUpTheClientsOfEachZone(t *testing.T) {
	got := zoneLoad{}.readings([]int64{0, 20, 10, 10, 10, 10}, 2*time.Second)
	for i, want := range []float64{30, 0.5} {
		if got[i].value != want {
			t.Errorf("%s: got %v, want %v", got[i].figure.Name, got[i].value, want)
		}
	}
}

// A quorum lock orders its servers by address, so a relay must not change the address.
func TestARoutedClientKeepsTheAddressOfItsServer(t *testing.T) {
	var addrs [2]string
	for i := range addrs {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		defer l.Close()
		addrs[i] = l.Addr().String()
	}
	server, relay := addrs[0], addrs[1]
	rdb := newRedis(server + via + relay).(*redis.Client)
	defer rdb.Close()
	if got := rdb.Options().Addr; got != server {
		t.Fatalf("got the address %q, want %q", got, server)
	}
	conn, err := rdb.Options().Dialer(t.Context(), "tcp", server)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if got := conn.RemoteAddr().String(); got != relay {
		t.Errorf("got a connection to %s, want %s", got, relay)
	}
}
