package main

import (
	"hash/fnv"
	"math/rand/v2"
)

// randomStream returns the random stream of the given name. Each part of a run has its
// own, so that its choices do not depend on those of the others.
func randomStream(seed uint64, name string) *rand.Rand {
	return rand.New(rand.NewPCG(seed, streamID(name)))
}

func streamID(name string) uint64 {
	h := fnv.New64a()
	_, _ = h.Write([]byte(name))
	return h.Sum64()
}
