package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/cli"
	"github.com/holdfast-go/holdfast/internal/inspect"
)

// The values of --kind.
const (
	plainKind     = "rlock"
	fairKind      = "fair"
	fencedKind    = "fenced"
	rwKind        = "rw"
	semaphoreKind = "semaphore"
)

var lockKinds = []string{plainKind, fairKind, fencedKind}

func kindFlag(cmd *cobra.Command, kind *string, kinds []string) {
	cmd.Flags().StringVar(kind, "kind", plainKind, strings.Join(kinds, ", ")+": the `KIND` of lock")
	_ = cmd.RegisterFlagCompletionFunc("kind", cobra.FixedCompletions(kinds, cobra.ShellCompDirectiveNoFileComp)) // the flag is there
}

// lockOf makes a lock of one of these kinds.
func lockOf(client *holdfast.Client, kind, name string) (holdfast.Lock, error) {
	switch kind {
	case plainKind, string(inspect.Plain):
		return client.RLock(name), nil
	case fairKind:
		return client.FairLock(name), nil
	case fencedKind:
		return client.FencedLock(name), nil
	}
	return nil, cli.UsageError(fmt.Errorf("--kind is one of %s, got %q", strings.Join(lockKinds, ", "), kind))
}
