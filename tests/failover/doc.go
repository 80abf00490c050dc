// Package failover tests that WithReplicaAcks and WithRecoveryDelay keep locks exclusive
// across the failovers, partitions and data loss that they are documented to cover. It
// uses real servers and real time.
//
// A scenario starts servers and injects a fault. A workload acquires locks before, during
// and after it. A trial runs one scenario with one workload and one combination of
// WithReplicaAcks and WithRecoveryDelay, and expects either two trusted holders or none.
//
// A trial that expects two holders uses a lease of an hour where it can, so that the first
// holder is certainly still trusted. A trial that expects none would also pass if the
// machine were so slow that the first hold ended before the second attempt. It therefore
// checks each mechanism directly as well: no lock is granted while no replica can
// acknowledge it, or within the recovery delay.
package failover
