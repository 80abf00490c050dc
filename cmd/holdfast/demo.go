package main

import (
	"os"

	"github.com/spf13/cobra"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/demo"
)

// demoCommand returns "holdfast demo", which package demo implements.
func demoCommand(stdout *os.File) *cobra.Command { return demo.Command(stdout) }

// isDemoWorker reports whether "holdfast demo" started this process as one of its
// workers. A worker is not a cobra command, because it handles signals differently.
func isDemoWorker(args []string) bool { return len(args) > 0 && args[0] == demo.WorkerCommand }
