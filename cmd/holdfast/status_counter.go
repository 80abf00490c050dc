package main

import (
	"fmt"
	"io"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/internal/inspect"
)

// title is what a counter is.
func (s sight) title() string {
	switch s.kind() {
	case inspect.Latch:
		return "latch"
	case inspect.Number:
		return fmt.Sprintf("%d: a semaphore or a latch, or any other number; nobody waits for it", *s.Value)
	}
	return "semaphore"
}

// state is what a counter has come to, in a few words.
func (s sight) state() string {
	switch {
	case s.kind() == inspect.Latch && s.Value == nil:
		return "open"
	case s.kind() == inspect.Latch:
		return fmt.Sprintf("%d to go", *s.Value)
	case s.Value == nil:
		return "not set"
	case len(s.Holders) > 0:
		return fmt.Sprintf("%d free, %s", *s.Value, cli.Plural(len(s.Holders)+s.More, "holder"))
	}
	return fmt.Sprintf("%d free", *s.Value)
}

// counted tells in lines what a counter has come to.
func (s sight) counted(t io.Writer) {
	switch s.kind() {
	case inspect.Latch:
		if s.Value == nil {
			fmt.Fprintf(t, "  to go\t0: it is open, or was deleted\n")
		} else {
			fmt.Fprintf(t, "  to go\t%d\n", *s.Value)
		}
	case inspect.Semaphore, inspect.Permits:
		if s.Value == nil {
			fmt.Fprintf(t, "  free\t0: nobody has set how many permits there are\n")
		} else {
			fmt.Fprintf(t, "  free\t%d\n", *s.Value)
		}
		if len(s.Holders) == 0 {
			fmt.Fprintf(t, "  holders\tnot known: Redisson names none in Redis\n")
		}
	}
}

// comesBack tells when somebody's permits are free again.
func (h holder) comesBack() string {
	switch {
	case h.LeaseMS == nil:
		return "never, unless it is given back"
	case *h.LeaseMS == 0:
		return "now: its lease is over"
	}
	return age(h.LeaseMS) + ", if the holder is dead"
}

// isNoLock says what it is instead, if so.
func (s sight) isNoLock() error {
	switch s.kind() {
	case inspect.Other, inspect.Number:
		return fmt.Errorf("%s is no lock: something else has that key", inspect.Quoted(s.Name))
	case inspect.Semaphore, inspect.Permits:
		return fmt.Errorf("%s is a semaphore, and no lock: whoever has permits gives them back", inspect.Quoted(s.Name))
	case inspect.Latch:
		return fmt.Errorf("%s is a latch, and no lock: it opens when it is counted down", inspect.Quoted(s.Name))
	}
	return nil
}
