package main

import (
	"fmt"
	"math"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast-go/holdfast"
	"github.com/holdfast-go/holdfast/internal/locking"
	"github.com/holdfast-go/holdfast/internal/script"
)

const failoverGuide = "docs/failover.md#the-failover-options"

// failoverFlags are the flags of run and check that preserve mutual exclusion across
// failover and data loss. Zero turns each off.
type failoverFlags struct {
	grace         time.Duration
	recoveryDelay time.Duration
	replicaAcks   int
}

func (f *failoverFlags) register(cmd *cobra.Command, graceUsage, delayUsage, acksUsage string) {
	durationFlag(cmd.Flags(), &f.grace, "failover-grace", script.DefaultGrace, graceUsage)
	durationFlag(cmd.Flags(), &f.recoveryDelay, "recovery-delay", 0, delayUsage)
	cmd.Flags().IntVar(&f.replicaAcks, "replica-acks", 0, acksUsage)
}

func (f failoverFlags) validate() error {
	switch {
	case f.grace != 0 && (f.grace < time.Millisecond || f.grace > locking.MaxDuration):
		return fmt.Errorf("--failover-grace must be 0 or from 1ms to ten years, got %v", f.grace)
	case f.recoveryDelay != 0 && f.recoveryDelay < minLease:
		return fmt.Errorf("--recovery-delay must be 0 or at least %v, got %v", minLease, f.recoveryDelay)
	case f.replicaAcks < 0 || f.replicaAcks > math.MaxInt32:
		return fmt.Errorf("--replica-acks must be from 0 to %d, got %d", math.MaxInt32, f.replicaAcks)
	}
	return nil
}

// checkCovers rejects a flag that would let a lock outlast the recovery delay.
func (f failoverFlags) checkCovers(flag string, d time.Duration) error {
	if f.recoveryDelay == 0 || d <= f.recoveryDelay {
		return nil
	}
	return fmt.Errorf("%s %v exceeds --recovery-delay %v; shorten %[1]s or lengthen the delay", flag, d, f.recoveryDelay)
}

// clientOptions returns the options for a client whose locks have this lease.
func (f failoverFlags) clientOptions(lease time.Duration) []holdfast.Option {
	return []holdfast.Option{
		holdfast.WithWatchdogTimeout(lease),
		holdfast.WithFailoverGrace(f.grace),
		holdfast.WithRecoveryDelay(f.recoveryDelay),
		holdfast.WithReplicaAcks(f.replicaAcks),
	}
}
