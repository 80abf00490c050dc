package main

import "runtime"

// settledMemory returns the memory statistics after garbage collection. It collects
// several times, because finalizers and pools keep objects alive for one more cycle.
func settledMemory() runtime.MemStats {
	for range 3 {
		runtime.GC()
	}
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m
}
