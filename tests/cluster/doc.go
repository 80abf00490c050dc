// Package cluster tests that locks stay exclusive and waiters are woken on a Redis
// Cluster, also while slots migrate and masters fail.
package cluster
