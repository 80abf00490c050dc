// Package quorum tests that a quorum lock needs a majority of its servers, tolerates the
// failure of the others, and reacquires members that it has lost. The files nested_* show
// that this remains true for a member of a multi lock. The tests add to the conformance
// suite, use the public API, and run almost entirely in virtual time.
//
// Package internal/quorum defines the terms round, gate and keeper. Package multilock tests
// what a quorum lock has in common with a multi lock.
package quorum
