package main

import (
	"bytes"
	"context"
	"io"
	"net"
	"runtime"
	"time"
)

// startRelay starts a child that adds roundTrip to every request to addr, and returns
// its address.
func startRelay(ctx context.Context, addr string, roundTrip time.Duration) (relay *child, relayAddr string, err error) {
	if relay, err = spawn(ctx); err != nil {
		return nil, "", err
	}
	if err := relay.call("Relay", RelayArgs{Addr: addr, RoundTrip: roundTrip}, &relayAddr); err != nil {
		relay.stop()
		return nil, "", err
	}
	return relay, relayAddr, nil
}

// RelayArgs specify a server and the delay that the relay adds.
type RelayArgs struct {
	Addr      string
	RoundTrip time.Duration
}

// Relay starts the relay and returns its address.
func (c *Child) Relay(args RelayArgs, relayAddr *string) error {
	runtime.GOMAXPROCS(64) // each preciseSleep blocks a thread
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	*relayAddr = l.Addr().String()
	go func() { // ends with the process
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}
			var d net.Dialer
			server, err := d.DialContext(context.Background(), "tcp", args.Addr)
			if err != nil {
				_ = client.Close()
				continue
			}
			go forward(server, client, args.RoundTrip/2)
			go forward(client, server, args.RoundTrip/2)
		}
	}()
	return nil
}

// forward copies from one connection to the other, and delays every chunk.
func forward(to, from net.Conn, delay time.Duration) {
	type chunk struct {
		data []byte
		due  time.Time
	}
	chunks := make(chan chunk, 1024)
	go func() { // returns after from is closed
		for p := range chunks {
			if wait := time.Until(p.due); wait > 0 {
				preciseSleep(wait)
			}
			if _, err := to.Write(p.data); err != nil {
				_ = from.Close()
			}
		}
		_ = to.Close()
	}()
	defer close(chunks)
	for buf := make([]byte, 64<<10); ; {
		n, err := from.Read(buf)
		if n > 0 {
			chunks <- chunk{bytes.Clone(buf[:n]), time.Now().Add(delay)}
		}
		if err != nil {
			if err != io.EOF {
				_ = from.Close()
			}
			return
		}
	}
}
