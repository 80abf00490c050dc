package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"

	"github.com/holdfast-go/holdfast/bench/internal/worker"
)

// These references are holdfast with another lock type and at an earlier commit.
var (
	fairPeer     = peer{name: "holdfast-fair", requests: holdfastPeer.requests, reference: true}
	baselinePeer = peer{name: "holdfast-baseline", requests: holdfastPeer.requests, reference: true}
)

func isBaseline(p peer) bool { return p.name == baselinePeer.name }

var errNoCommit = errors.New("the commit is not in the git history (in a shallow clone, run git fetch --unshallow)")

// prepareBaseline builds the baseline program if the run needs it, and returns the
// libraries that can be measured. A missing commit only removes the baseline.
func (b *bench) prepareBaseline(ctx context.Context, r *report, chosen []workload, libraries []peer) (_ []peer, err error) {
	needsIt := func(w workload) bool { return w.fits(baselinePeer) }
	if !slices.ContainsFunc(libraries, isBaseline) || !slices.ContainsFunc(chosen, needsIt) {
		return libraries, nil
	}
	if b.baselineDir, err = os.MkdirTemp("", "holdfast-baseline"); err != nil {
		return nil, err
	}
	commit := b.settings.Baseline
	fmt.Fprintf(b.progress, "building %s at %s\n", baselinePeer.name, commit)
	switch err := buildBaseline(ctx, commit, b.baselineDir); {
	case errors.Is(err, errNoCommit):
		message := fmt.Sprintf("%s at %q is skipped: %v", baselinePeer.name, commit, err)
		fmt.Fprintln(b.progress, message)
		r.problem(baselinePeer, message)
		return slices.DeleteFunc(slices.Clone(libraries), isBaseline), nil
	case err != nil:
		return nil, fmt.Errorf("build %s at %q: %w", baselinePeer.name, commit, err)
	}
	return libraries, nil
}

// buildBaseline compiles internal/baseline against a commit of the library, and writes
// it to dir/baseline. It uses this module's dependencies, so that only holdfast differs.
func buildBaseline(ctx context.Context, commit, dir string) error {
	library, err := extract(ctx, commit)
	if err != nil {
		return err
	}
	modfile := "-modfile=" + filepath.Join(dir, "go.mod")
	return execute(ctx,
		[]string{"cp", "go.mod", "go.sum", dir},
		[]string{"go", "mod", "edit", modfile, "-replace", holdfastPeer.module + "=" + library},
		[]string{"go", "build", modfile, "-mod=mod", "-o", dir, "./internal/baseline"})
}

// extract returns a directory with the files of a commit. It stays in the user's cache,
// because Go would compile the library again for every new path.
func extract(ctx context.Context, commit string) (string, error) {
	out, err := exec.CommandContext(ctx, "git", "rev-parse", "--verify", "--end-of-options", commit+"^{commit}").Output()
	if err != nil {
		return "", errNoCommit
	}
	hash := string(bytes.TrimSpace(out))
	cache, err := os.UserCacheDir()
	if err != nil {
		return "", err
	}
	library := filepath.Join(cache, "holdfast-bench", hash)
	if _, err := os.Stat(library); err == nil {
		return library, nil
	}
	// The rename keeps an interrupted run from leaving an incomplete library.
	partial := fmt.Sprint(library, ".", os.Getpid())
	if err := os.MkdirAll(partial, 0o755); err != nil {
		return "", err
	}
	defer os.RemoveAll(partial)
	archive := filepath.Join(partial, "library.tar")
	if err := execute(ctx,
		[]string{"git", "-C", "..", "archive", "--prefix=library/", "-o", archive, hash},
		[]string{"tar", "-xf", archive, "-C", partial}); err != nil {
		return "", err
	}
	return library, os.Rename(filepath.Join(partial, "library"), library)
}

// execute runs commands in order, until one fails.
func execute(ctx context.Context, commands ...[]string) error {
	for _, args := range commands {
		cmd := exec.CommandContext(ctx, args[0], args[1:]...)
		cmd.Env = append(os.Environ(), "GOWORK=off") // a workspace excludes -modfile
		if out, err := cmd.CombinedOutput(); err != nil {
			return fmt.Errorf("%v: %w: %s", cmd, err, bytes.TrimSpace(out))
		}
	}
	return nil
}

// startWorker starts a child process with a client of p for package worker.
func (b *bench) startWorker(ctx context.Context, p peer, addr string) (c *child, err error) {
	if isBaseline(p) {
		c, err = spawnProgram(ctx, filepath.Join(b.baselineDir, "baseline"))
	} else {
		c, err = spawn(ctx)
	}
	if err != nil {
		return nil, err
	}
	if isSubject(p) || p.reference {
		args := worker.HoldfastArgs{Addr: addr, Lease: lease, Fair: p.name == fairPeer.name}
		err = c.call("OpenHoldfast", args, &struct{}{})
	} else {
		err = c.call("OpenPeer", OpenArgs{Peer: p.name, Addr: addr, Lease: lease}, &struct{}{})
	}
	if err != nil {
		c.stop()
		return nil, err
	}
	return c, nil
}
