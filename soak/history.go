package main

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
)

// A kind of line in a history.
type kind string

const (
	kindRound   kind = "round"   // the first line: what the round is
	kindGot     kind = "got"     // a Lock returned a hold
	kindMiss    kind = "miss"    // a Lock returned an error
	kindStill   kind = "still"   // a hold says that it is held
	kindLost    kind = "lost"    // a hold says that it is lost
	kindEnd     kind = "end"     // an Unlock returned
	kindOp      kind = "op"      // an operation of a script was answered, or will not be
	kindSent    kind = "sent"    // an operation is about to be sent, by a worker that may be killed
	kindClash   kind = "clash"   // somebody was in the register when another one entered
	kindForce   kind = "force"   // a lock was freed by force
	kindToken   kind = "token"   // the fencing token of a hold
	kindKept    kind = "kept"    // for how long a hold's lock is to be kept at least
	kindFault   kind = "fault"   // a fault, with its start and end
	kindNoise   kind = "noise"   // the machine itself stood still
	kindDeath   kind = "death"   // a worker was killed
	kindGhost   kind = "ghost"   // something was left behind
	kindFigure  kind = "figure"  // a measure that the report shows
	kindStop    kind = "stop"    // the workers were told to stop
	kindOpened  kind = "opened"  // a Wait for a latch returned
	kindCounted kind = "counted" // a work was counted down
	kindPause   kind = "pause"   // a witness or a WAIT did not confirm, or a recovery delay was running
)

// An event is one line of a history. Times are nanoseconds of now().
type event struct {
	Kind kind  `json:"k"`
	Call int64 `json:"c,omitempty"` // when it began
	Time int64 `json:"t"`           // when it was over

	Worker string `json:"w,omitempty"`
	Lock   string `json:"l,omitempty"`
	Hold   string `json:"h,omitempty"` // one outermost acquisition and what is re-entered under it
	Owner  string `json:"o,omitempty"` // as Redis knows it
	Lease  int64  `json:"lease,omitempty"`
	Own    bool   `json:"own,omitempty"`    // the lease was given, so nobody renews it
	Polls  bool   `json:"polls,omitempty"`  // waits without messages
	Reads  bool   `json:"reads,omitempty"`  // shares the lock with others that read
	Beside string `json:"beside,omitempty"` // of who reads beside its own write: that hold; of an operation that owner
	Seats  int    `json:"seats,omitempty"`  // permits of a semaphore
	Trust  int64  `json:"trust,omitempty"`  // the last moment at which the hold was known to be held
	Late   int64  `json:"late,omitempty"`   // after its window, when the loss was signalled
	Err    string `json:"err,omitempty"`

	Verb    string  `json:"v,omitempty"` // of an operation
	Count   int     `json:"n,omitempty"` // before an acquire, after a release
	Answer  []int64 `json:"a,omitempty"`
	Unknown bool    `json:"u,omitempty"`     // it may have been executed, or may still be
	Doubt   string  `json:"doubt,omitempty"` // why the client must not trust a yes

	Entry string `json:"entry,omitempty"` // of an operation on the advisory queue: the waiter's
	queueStatus

	What  string `json:"what,omitempty"`  // of a fault, ghost, figure
	Tail  int64  `json:"tail,omitempty"`  // how long after its end a fault still explains a stall
	Round *round `json:"round,omitempty"` // of the first line
	Value int64  `json:"value,omitempty"`

	nth   int // of an operation: which answer of its command is its own
	share int // and which part of that, from 1; 0: all of it
}

// A queueStatus is what the reply to an acquire or a check reports of the advisory queue.
type queueStatus struct {
	Position int64 `json:"pos,omitempty"` // 0: not queued; 1: the head; 2: behind it; -1: the queue failed
	Length   int64 `json:"len,omitempty"`
	Resting  bool  `json:"resting,omitempty"`
}

// mayHaveAcquired reports whether an operation is an acquire that Redis has not rejected.
func (e event) mayHaveAcquired() bool {
	return strings.HasSuffix(e.Verb, ".acquire") && (len(e.Answer) == 0 || e.Answer[0] == 1)
}

// A recorder appends lines to a history. Each line is one write, so that several
// processes may share the file and none loses a finished line when it is killed.
type recorder struct {
	mu   sync.Mutex
	file *os.File
	err  error
}

func record(path string) (*recorder, error) {
	file, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	return &recorder{file: file}, err
}

func (r *recorder) note(e event) {
	if e.Time == 0 {
		e.Time = now()
	}
	line, err := json.Marshal(e)
	if err == nil {
		_, err = r.file.Write(append(line, '\n'))
	}
	if err != nil {
		r.mu.Lock()
		r.err = errors.Join(r.err, err)
		r.mu.Unlock()
	}
}

// close tells whether anything of the record is missing.
func (r *recorder) close() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return errors.Join(r.err, r.file.Close())
}

// lineStart begins every line. It occurs nowhere else, because JSON escapes quotes.
var lineStart = []byte(`{"k":`)

// withoutFragment removes an unfinished line that precedes a complete one. SIGKILL can
// end a write at a page boundary, and the next writer continues there. The killed worker
// never returned from that write, so it might as well have died just before it.
func withoutFragment(line []byte) []byte {
	if i := bytes.LastIndex(line, lineStart); i > 0 && bytes.HasPrefix(lineStart, line[:min(i, len(lineStart))]) {
		return line[i:]
	}
	return line
}

// readHistory reads all events. Any damage other than a killed worker's unfinished line
// is an error.
func readHistory(path string) (r round, events []event, err error) {
	file, err := os.Open(path)
	if err != nil {
		return r, nil, err
	}
	defer file.Close()
	lines := bufio.NewReaderSize(file, 1<<20)
	for number := 1; ; number++ {
		line, err := lines.ReadBytes('\n')
		if errors.Is(err, io.EOF) && len(line) == 0 {
			break
		}
		var e event
		if err == nil {
			err = json.Unmarshal(withoutFragment(line), &e)
		}
		if err != nil {
			return r, nil, fmt.Errorf("%s, line %d: %w", path, number, err)
		}
		if e.Kind == kindRound {
			r = *e.Round
			continue
		}
		events = append(events, e)
	}
	if r.Name == "" {
		return r, nil, fmt.Errorf("%s: not a history: it does not say which round it is", path)
	}
	return r, events, nil
}
