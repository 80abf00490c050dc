// Package waitgraph finds deadlocks among the calls of any number of clients. It reads
// through a [Source] and changes nothing.
//
// # The graph
//
// A [Call] is a call that has waited for a second with a context that carries holds. Its
// client lists it in a [Report], which it rewrites every second. There is an edge from
// call a to call b if a needs a lock that, according to Redis, an owner in b's context
// holds. A call needs all of its locks, and a writer needs all readers to leave, so every
// cycle is a deadlock. A semaphore or a quorum lock can be satisfied in several ways, so
// it has no edges.
//
// [Walk] follows the edges from a few starting points, up to [MaxDepth] calls. It reads
// each lock once and never scans keys. Of another client's report, it requests only the
// calls that carry a blocking owner, so its cost does not depend on unrelated calls.
//
// The graph omits cycles of more than 32 calls, locks with more than 1,000 readers, and a
// client's nested calls beyond the oldest 250 or beyond 256 KiB, which is about 60 names of
// 4,096 bytes. A cycle through a reader that waits behind a writer is not reported either; see
// below.
//
// # Confirmation
//
// Reports are up to a second old, are read at different times, and outlive a process
// that is killed or paused. A cycle in a graph may therefore never have existed. A
// [Confirmer] accepts a cycle only if all of its calls were waiting at the same instant:
//
//  1. A walk reaches the calls, so they and the holds in their contexts began before the
//     walk ended, at time T.
//  2. After T, the Confirmer reads the sequence number s of each client's report.
//  3. A later walk finds a cycle of those calls, in reports numbered s+2 or higher.
//
// A client numbers a report n+1 only if Redis acknowledged report n before the client
// began to collect the calls, and a write never replaces a newer report. Report s+1 was
// stored after T, so report s+2 describes a time after T. A call that lists the same holds
// before and after T was waiting with them at T. No clock is involved. If a failover
// discards reports, "after T" can be off by the duration of one write.
//
// # Victims
//
// Each client aborts only its own calls, and all clients apply the same rule to the same
// published data. [Graph.Victims] visits the calls in a fixed order, and selects a call if
// it closes a cycle with earlier calls that were not selected. A single cycle thus has one
// victim. If cycles overlap, all are broken, and every victim has a cycle that contains no
// other victim.
//
// # Readers behind a writer
//
// A call that waits to read a lock which only readers hold is yielding to a waiting writer,
// and thus waits for those readers. A cycle through such an edge needs no victim, because
// the call can simply stop yielding. [Graph.Overtakers] selects it without confirmation: a
// mistake only lets one reader enter before a writer.
//
// Mutual exclusion does not depend on this package. At worst, forged data makes a waiting
// call fail, keep waiting or overtake a writer.
package waitgraph
