// Package quorum acquires the same lock on a majority of independent servers. It
// implements the Redlock algorithm for quorum locks, including those that are members of
// a multi lock. The documentation of package redlock states the guarantees.
//
// An [Acquisition] runs rounds until one succeeds, and waits at a gate between them. A
// round sends the acquire to all servers concurrently and counts the replies as votes. It
// can be decided before all replies have arrived, so a round can outlive the Lock call: a
// late grant joins the hold or is released. Afterwards, a keeper periodically acquires the
// members that the hold is missing.
package quorum
