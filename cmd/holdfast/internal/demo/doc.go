// Package demo implements "holdfast demo". It starts five worker processes (the holdfast
// binary itself, five times) and an embedded Redis.
//
//	demo.go      the command               acts.go   the show, act by act
//	stage.go     the conductor: sends jobs, takes in what happens, waits for it
//	crew.go      the worker processes      worker.go what runs in each
//	wire.go      the lines of JSON between them
//	register.go  a set in Redis of who is inside, which the lock knows nothing of
//	book.go      every visit, and whether two overlapped
//	stats.go     hand-offs                 summary.go   what it has come to
//	kinds.go     the kinds of lock         server.go    the Redis inside; five for a quorum lock
//	watch.go     what Redis says of the lock meanwhile, by internal/inspect
//	view.go      what a frame shows        render.go    its lines
//	screen.go    a terminal, or lines of text
//
// All times that the show compares were taken on this machine, so a clock that is set meanwhile may spoil it.
package demo
