package main

import (
	"net"
	"slices"
	"testing"
)

func TestAProbeKeyOrEpochMarkerIsALeakOnlyIfItDoesNotExpireInTime(t *testing.T) {
	d, err := startDeployment(round{Topology: "standalone"})
	if err != nil {
		t.Fatal(err)
	}
	defer d.close()
	const write = `
		redis.call('SET', 'expiring:holdfast_probe', '', 'EX', 3)
		redis.call('SET', 'late:holdfast_probe', '', 'EX', 3600)
		redis.call('SET', 'holdfast_recovery:epoch', '', 'EX', 125)
		redis.call('SET', 'holdfast_recovery:1:epoch', '', 'EX', 3600)
		redis.call('SET', 'holdfast_recovery:2:epoch', '')
		return redis.call('SET', 'permanent:holdfast_probe', '')`
	if err := d.single.Do(t.Context(), "EVAL", write, 0).Err(); err != nil {
		t.Fatal(err)
	}
	want := []string{"holdfast_recovery:1:epoch", "holdfast_recovery:2:epoch", "late:holdfast_probe", "permanent:holdfast_probe"}
	if got, err := d.leftovers(); err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q and %v, want %q", got, err, want)
	}
}

func TestAConnectionIsCountedUntilItsClientClosesIt(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	want := func(n int) {
		t.Helper()
		if got := establishedConnections(listener.Addr().String()); got != n {
			t.Errorf("got %d connections, want %d", got, n)
		}
	}
	want(0)
	client, err := net.Dial("tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	server, err := listener.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer server.Close()
	want(1)
	if err := client.Close(); err != nil {
		t.Fatal(err)
	}
	want(0)
}
