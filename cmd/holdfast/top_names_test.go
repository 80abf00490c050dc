package main

import (
	"testing"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/lockstatus"
)

func TestTopKeepsNamesReadableAt80Columns(t *testing.T) {
	wantMatch(t, "short names", screenText(topOfLimiters("rate:customer:")), `\n> lock:order:10441 +plain +billing`, `\n  rate:customer:1234 `)

	long := int64(754_000)
	worst := lockstatus.Status{Name: "lock:order:8b1f6c52-3c0e-4f0e-9a55-\x1b[2J", Kind: "plain", Deadlocked: true, LeaseMS: &long, Holders: []lockstatus.Holder{{HeldMS: &long}}}
	wantMatch(t, "all columns at their widest", screenText(topOfLimiters("rate:customer:", worst)),
		`CHANGES\n> l\S*…\S*2J .* deadlock  0\n`, `\n  l\S*441 `, `\n  r\S*234 `)
}
