package main

import (
	"cmp"
	"slices"
)

// findStaleTokens reports a hold whose fencing token is not larger than that of every
// hold that was granted before its call of Lock.
func (a *analysis) findStaleTokens() {
	for _, lock := range a.locksOf("fenced:") {
		holds := slices.DeleteFunc(slices.Clone(a.holdsOf(lock)), func(h *holdRecord) bool { return h.token == 0 })
		byCall := slices.Clone(holds)
		slices.SortFunc(byCall, func(x, y *holdRecord) int { return cmp.Compare(x.Call, y.Call) })
		var largest *holdRecord
		for _, h := range byCall {
			for ; len(holds) > 0 && holds[0].Time < h.Call; holds = holds[1:] {
				if largest == nil || holds[0].token > largest.token {
					largest = holds[0]
				}
			}
			if largest != nil && h.token <= largest.token {
				a.violate(checkToken, lock, h.Time, "%s has the token %d, but %s had %d earlier",
					h.Hold, h.token, largest.Hold, largest.token)
			}
		}
	}
}
