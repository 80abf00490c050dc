// Package replication tests that the grace period, WithReplicaAcks and WithRecoveryDelay keep
// their guarantees, and that clients follow a new master. Package failover tests the same
// under load, with real partitions.
package replication
