// Package multilock tests that a multi lock holds all of its members or none, and that a
// quorum lock is held only with a majority of its servers. It adds to the conformance
// suite, uses the public API, and runs almost entirely in virtual time.
//
//   - multi_*: a multi lock holds all of its members or none, and is lost with any
//     member.
//   - quorum_*: a quorum lock needs a majority of its servers, tolerates the failure of
//     the others, and reacquires members that it has lost.
//   - nested_quorum_*: both remain true if a quorum lock is a member of a multi lock.
//
// The other files cover both types. A round is one attempt on all members, and a keeper
// is the background task that acquires the members that a quorum hold is missing.
package multilock
