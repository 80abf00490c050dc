// Package multilock tests that a multi lock holds all of its members or none, is lost with
// any member, and gets its turn. It adds to the conformance suite, uses the public API, and
// runs almost entirely in virtual time.
//
// The files multi_* cover only multi locks. The others cover what a multi lock has in common
// with a quorum lock, and call both a group. Package quorum has the tests of quorum locks.
package multilock
