//go:build race

package quorum_test

import "runtime"

// The race detector crashes if two threads run timers of one synctest bubble at the same time
// (https://go.dev/issue/78156), which the members of a group often do. It still finds races on
// one thread, because it checks for synchronization rather than for simultaneous accesses.
func init() { runtime.GOMAXPROCS(1) }
