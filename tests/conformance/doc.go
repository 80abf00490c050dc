// Package conformance tests that every lock type passes the suite of package locktest on
// a single server, a cluster and Sentinel, and in seeded random histories.
package conformance
