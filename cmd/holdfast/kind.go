package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
)

// The values of --kind.
const (
	plainKind     = "rlock"
	fairKind      = "fair"
	fencedKind    = "fenced"
	rwKind        = "rw"
	semaphoreKind = "semaphore"
)

// lockKinds are the kinds that newLockOfKind supports.
var lockKinds = []string{plainKind, fairKind, fencedKind}

func addKindFlag(cmd *cobra.Command, kind *string, kinds []string) {
	cli.KindFlag(cmd.Flags(), kind, plainKind, "lock type; `KIND` is one of "+strings.Join(kinds, ", "))
	complete := cobra.FixedCompletions(kinds, cobra.ShellCompDirectiveNoFileComp)
	_ = cmd.RegisterFlagCompletionFunc("kind", complete) // the flag exists
}

// newLockOfKind returns a lock of one of the lockKinds.
func newLockOfKind(client *holdfast.Client, kind, name string, opts ...holdfast.LockOption) (holdfast.Lock, error) {
	switch kind {
	case plainKind:
		return client.RLock(name, opts...), nil
	case fairKind:
		return client.FairLock(name, opts...), nil
	case fencedKind:
		return client.FencedLock(name, opts...), nil
	}
	return nil, cli.UsageError(unknownKind(kind, lockKinds))
}

func unknownKind(kind string, known []string) error {
	return fmt.Errorf("--kind must be one of %s, got %q", strings.Join(known, ", "), kind)
}
