// Package conformance tests that every lock type passes the suite of package locktest on
// miniredis, a single server, a cluster and Sentinel, and that mutual exclusion holds
// under random delays and faults.
package conformance
