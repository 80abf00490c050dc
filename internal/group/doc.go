// Package group contains the code that multi locks and quorum locks share. Both combine
// several locks, the members, into one. They differ in how many members they require and
// in how they acquire them, which packages multilock and quorum implement.
//
// A [Group] describes such a lock, and a [Call] is one Lock call in progress. The
// resulting [Hold] combines the members' holds. Each member has its own owner, renewal
// and trust window, and the Hold ends as soon as fewer than the required number are live.
//
// A multi lock's members are fixed. A quorum hold starts with a majority, and other
// members can join or leave later. It therefore also tracks two kinds of locks that it
// does not have:
//
//   - A pending member's acquire is still in flight. The hold's context already carries
//     its owner, so that a reentry waits for the reply instead of competing with it.
//   - An unanswered member may be locked in Redis although no reply has said so.
//     Unlock must not count it as free.
//
// A quorum hold may also have a keeper, a periodic task of package quorum that acquires
// the members that the hold is missing.
package group
