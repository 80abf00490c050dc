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

// An eventKind is the type of a line in a history.
type eventKind string

const (
	kindRound         eventKind = "round"   // the round's configuration
	kindAcquired      eventKind = "got"     // Lock returned a hold
	kindAcquireFailed eventKind = "miss"    // Lock returned an error
	kindStillHeld     eventKind = "still"   // a hold is still trusted
	kindLost          eventKind = "lost"    // a hold reported its loss
	kindUnlocked      eventKind = "end"     // Unlock returned
	kindOp            eventKind = "op"      // an operation got a reply or failed
	kindSent          eventKind = "sent"    // a killable worker is about to send an operation
	kindConflict      eventKind = "clash"   // a holder found a conflicting hold in the register
	kindForce         eventKind = "force"   // a lock was force-unlocked
	kindToken         eventKind = "token"   // the fencing token of a hold
	kindMinHold       eventKind = "kept"    // the minimum hold time of a hold
	kindFault         eventKind = "fault"   // a fault, with its start and end
	kindFreeze        eventKind = "noise"   // a process or server was unresponsive
	kindDeath         eventKind = "death"   // a worker was killed
	kindLeak          eventKind = "ghost"   // a resource was leaked
	kindStat          eventKind = "figure"  // a measurement for the report
	kindStart         eventKind = "start"   // a worker began its workloads
	kindStop          eventKind = "stop"    // the workers were stopped
	kindLatchOpened   eventKind = "opened"  // a latch's Wait returned
	kindCountDown     eventKind = "counted" // a task counted its latch down
	kindPause         eventKind = "pause"   // a confirmation failed, or a recovery delay ran
	kindGrace         eventKind = "grace"   // a witness showed a failover grace period
	kindEpoch         eventKind = "epoch"   // a worker first saw an epoch, or (Value 1) the end of its period
	kindExport        eventKind = "export"  // the export of its span delayed an acquire's return
)

// An event is one line of a history. Its times are on the clock of now. JSON keys and
// kinds stay the same when identifiers change, so that saved histories remain readable.
type event struct {
	Kind eventKind `json:"k"`
	Call int64     `json:"c,omitempty"` // when it began
	Time int64     `json:"t"`           // when it ended

	Worker       string `json:"w,omitempty"`
	Lock         string `json:"l,omitempty"`
	Hold         string `json:"h,omitempty"` // an outermost hold, with its reentries
	Owner        string `json:"o,omitempty"` // as stored in Redis
	Lease        int64  `json:"lease,omitempty"`
	FixedLease   bool   `json:"own,omitempty"`    // the lease is not renewed
	Polls        bool   `json:"polls,omitempty"`  // the caller waits without notifications
	Reads        bool   `json:"reads,omitempty"`  // a read hold
	UnderWrite   string `json:"beside,omitempty"` // the enclosing write hold, or its owner in an operation
	Permits      int    `json:"seats,omitempty"`  // of a semaphore
	TrustedUntil int64  `json:"trust,omitempty"`  // when the hold was last known to be held
	Late         int64  `json:"late,omitempty"`   // how long after its window a loss was reported
	Err          string `json:"err,omitempty"`

	Verb      string  `json:"v,omitempty"` // of an operation
	Count     int     `json:"n,omitempty"` // the hold count before an acquire or after a release
	Reply     []int64 `json:"a,omitempty"`
	Unknown   bool    `json:"u,omitempty"`      // it may have been executed, or may still be
	Untrusted string  `json:"doubt,omitempty"`  // why the client must not trust a successful reply
	GraceEnd  int64   `json:"graced,omitempty"` // if that is a grace period, its earliest end

	Entry string `json:"entry,omitempty"` // the waiter's entry in the advisory queue
	queueStatus

	What  string `json:"what,omitempty"`  // the name of a fault, leak, measurement or epoch
	Grace int64  `json:"tail,omitempty"`  // how long after its end a fault still explains a stall
	Round *round `json:"round,omitempty"` // for kindRound
	Value int64  `json:"value,omitempty"`

	marker     string // the key of a witness
	replyIndex int    // the index of an operation's reply within that of its command
	part       int    // its part of a batch operation's reply, from 1; 0: the whole reply
}

// A queueStatus is what the reply to an acquire or a check reports of the advisory queue.
type queueStatus struct {
	Position int64 `json:"pos,omitempty"` // 0: not queued; 1: the head; 2: behind it; -1: the queue failed
	Length   int64 `json:"len,omitempty"`
	Resting  bool  `json:"resting,omitempty"`
}

// mayHaveAcquired reports whether an operation is an acquire that Redis has not rejected.
func (e event) mayHaveAcquired() bool {
	return strings.HasSuffix(e.Verb, ".acquire") && (len(e.Reply) == 0 || e.Reply[0] == 1)
}

// A recorder appends lines to a history. Each line is one write, so that several
// processes may share the file and none loses a finished line when it is killed.
type recorder struct {
	mu   sync.Mutex
	file *os.File
	err  error
}

func openRecorder(path string) (*recorder, error) {
	file, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	return &recorder{file: file}, err
}

func (r *recorder) add(e event) {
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

// close returns an error if any event could not be written.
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
		return r, nil, fmt.Errorf("%s: not a history: no line describes the round", path)
	}
	return r, events, nil
}
