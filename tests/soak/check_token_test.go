package main

import "testing"

// x has the token 7. y needs a larger one if it called Lock after x had acquired the
// lock.
func TestAFencingTokenThatDoesNotIncreaseIsReported(t *testing.T) {
	token := func(n int64) event { return event{Kind: kindToken, Value: n} }
	for _, row := range []struct {
		call, token int64
		checks      []string
	}{
		{10, 8, nil},
		{10, 7, []string{checkToken}},
		{10, 6, []string{checkToken}},
		{1, 6, nil}, // the calls overlap, so y may have been first in Redis
	} {
		var h testHistory
		h.holdOf("fenced:0", "x", 1, 2, 5, token(7))
		h.holdOf("fenced:0", "y", row.call, 12, 15, token(row.token))
		h.want(t, row.checks...)
	}
}
