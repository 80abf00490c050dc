// Package demo implements "holdfast demo", which runs five worker processes through a
// series of scenarios, first without a lock and then with one, and checks that the lock
// provides mutual exclusion.
//
// The parent process starts an embedded Redis server, unless --redis names one, and runs
// its own executable once per worker. Its coordinator sends jobs to the workers and
// receives their events as lines of JSON. For each job, a worker repeatedly acquires the
// lock, works in the critical section and unlocks. Meanwhile a monitor polls the lock's
// keys in Redis for the remaining lease and the fair queue.
//
// The check does not rely on the lock. A worker adds itself to an occupancy set in Redis
// when it enters the critical section, and reports which other workers were in the set.
// The history records these overlaps and decides which of them violate the lock's
// guarantee. The demo compares wall-clock times from several processes on one machine,
// so adjusting the system clock during a run can make the results wrong.
//
// The files are:
//
//	demo.go         flags, setup and cleanup
//	scenarios.go    the scenarios, in order
//	coordinator.go  the event loop that the scenarios run on
//	pool.go         starting and stopping worker processes
//	worker.go       the code that runs in a worker process
//	protocol.go     messages between the parent and the workers
//	locks.go        clients and locks for each --kind
//	shared.go       rules for lock types that allow several holders
//	server.go       embedded Redis servers
//	monitor.go      polling the lock's state in Redis
//	occupancy.go    the occupancy set
//	history.go      critical sections, overlaps and violations
//	stats.go        handoff statistics and number formatting
//	view.go         the contents of one frame of the live screen
//	render.go       layout and word wrapping
//	output.go       the live screen and plain output
//	summary.go      the final summary
package demo
