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
func startRelay(ctx context.Context, addr string, roundTrip time.Duration) (relay *child, far string, err error) {
	if relay, err = spawn(ctx); err != nil {
		return nil, "", err
	}
	if err := relay.call("Far", FarArgs{Addr: addr, RoundTrip: roundTrip}, &far); err != nil {
		relay.stop()
		return nil, "", err
	}
	return relay, far, nil
}

// FarArgs specify a server and the delay that the relay adds.
type FarArgs struct {
	Addr      string
	RoundTrip time.Duration
}

// Far starts the relay and returns its address.
func (c *Child) Far(args FarArgs, far *string) error {
	runtime.GOMAXPROCS(64) // each nap takes one
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	*far = l.Addr().String()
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
			go carry(server, client, args.RoundTrip/2)
			go carry(client, server, args.RoundTrip/2)
		}
	}()
	return nil
}

// carry forwards what it reads after a delay.
func carry(to, from net.Conn, delay time.Duration) {
	type parcel struct {
		text []byte
		due  time.Time
	}
	parcels := make(chan parcel, 1024)
	go func() { // ends when from does
		for p := range parcels {
			if wait := time.Until(p.due); wait > 0 {
				nap(wait)
			}
			if _, err := to.Write(p.text); err != nil {
				_ = from.Close()
			}
		}
		_ = to.Close()
	}()
	defer close(parcels)
	for room := make([]byte, 64<<10); ; {
		n, err := from.Read(room)
		if n > 0 {
			parcels <- parcel{bytes.Clone(room[:n]), time.Now().Add(delay)}
		}
		if err != nil {
			if err != io.EOF {
				_ = from.Close()
			}
			return
		}
	}
}
