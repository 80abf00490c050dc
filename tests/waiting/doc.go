// Package waiting tests that waiters are woken by a release, take turns without starving,
// and cost Redis little while they wait.
package waiting
