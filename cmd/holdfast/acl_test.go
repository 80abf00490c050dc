package main

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/internal/redistest"
)

// The ACL rule in docs/security.md is sufficient for ls, show, deadlocks and wait, and to
// unlock plain, read and write locks. The server logs no denied command.
func TestTheDocumentedOperatorACLIsSufficient(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("../../docs/security.md")
	if err != nil {
		t.Fatal(err)
	}
	rule := regexp.MustCompile(`(?m)^ACL SETUSER oncall .*$`).FindString(string(text))
	s := redistest.Start(t)
	var words []any
	for _, word := range strings.Fields(rule) {
		words = append(words, word)
	}
	if err := s.Do(t.Context(), words...).Err(); err != nil {
		t.Fatalf("%q: %v", rule, err)
	}
	hold := lock(t, newClient(t, s.Client(t), "billing-7").RLock("orders:42", holdfast.WithValue("host-1")))
	seedLimiter(t, s.Client(t), "api")
	s.Do(t.Context(), "SET", "{api}:holdfast_turns", "0 0")
	url := "redis://oncall:CHANGE-ME@" + s.Addr()
	for _, args := range [][]string{{"ls"}, {"show", "orders:42", "api"}, {"deadlocks"}, {"deadlocks", "orders:42"}, {"wait", "stock"}, {"unlock", "orders:42", "--owner", hold.Owner()}} {
		status, out, stderr := runCLI(t, url, args...)
		want(t, fmt.Sprint(args), status, cli.ExitOK, out+stderr)
	}
	prices := newClient(t, s.Client(t), "billing-8").ReadWriteLock("prices")
	lock(t, prices.ReadLock())
	writes := lock(t, newClient(t, s.Client(t), "billing-9").ReadWriteLock("stock").WriteLock())
	reads := lock(t, prices.ReadLock())
	for name, owner := range map[string]string{"prices": reads.Owner(), "stock": writes.Owner()} {
		status, out, stderr := runCLI(t, url, "unlock", name, "--owner", owner)
		want(t, "unlock "+name, status, cli.ExitOK, out+stderr)
	}
	if log, err := s.Do(t.Context(), "ACL", "LOG").Slice(); err != nil || len(log) > 0 {
		t.Errorf("ACL LOG: got %v, %v, want no entries", log, err)
	}
}
