package mutations

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
)

// unoptimized speeds up compiling, and keeps a function's body out of its callers'
// packages.
const unoptimized = "-gcflags=github.com/holdfast-go/...=-N -l -dwarf=false"

// buildOriginal builds a package's tests without a mutation. It keeps the work directory
// next to the binary, because relink needs the linker's list of packages.
func buildOriginal(ctx context.Context, pkg, binary string) error {
	dir := filepath.Dir(binary)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return build(ctx, pkg, binary, []string{"GOTMPDIR=" + dir}, "-work")
}

// buildMutant builds a package's tests with a mutation.
//
// The go command recompiles every package that depends on a changed one, which is most
// of the repository. Most mutations change only a function's body or a script, so the
// original's other packages still fit. The linker compares fingerprints and refuses them
// if they do not, as after the change of an exported constant or a generic function.
func buildMutant(ctx context.Context, m Mutation, pkg, original, mutant string) error {
	overlay, err := m.Overlay(root, filepath.Dir(mutant))
	if err != nil {
		return err
	}
	if relink(ctx, m, overlay, pkg, original, mutant) == nil {
		return nil
	}
	return build(ctx, pkg, mutant, nil, "-overlay", overlay)
}

// relink compiles the packages that m edits, and links them with the rest of the original.
func relink(ctx context.Context, m Mutation, overlay, pkg, original, mutant string) error {
	files, err := m.Apply(root)
	if err != nil {
		return err
	}
	list := exec.CommandContext(ctx, "go", "list", "-export", unoptimized, "-overlay", overlay,
		"-f", "packagefile {{.ImportPath}}={{.Export}}")
	list.Dir = root
	for path := range files {
		list.Args = append(list.Args, filepath.Dir(path))
	}
	mutated, err := list.Output()
	if err != nil {
		return err
	}
	pattern := filepath.Join(filepath.Dir(original), "go-build*", "b*", "importcfg.link")
	configs, _ := filepath.Glob(pattern)
	if len(configs) != 1 {
		return fmt.Errorf("got %d files like %s, want 1", len(configs), pattern)
	}
	packages, err := os.ReadFile(configs[0])
	if err != nil {
		return err
	}
	// The last line for a package applies, and so does the last -importcfg.
	config := mutant + ".importcfg"
	if err := os.WriteFile(config, append(packages, mutated...), 0o644); err != nil {
		return err
	}
	return build(ctx, pkg, mutant, nil, "-ldflags=-s '-importcfg="+config+"'")
}

func build(ctx context.Context, pkg, binary string, env []string, flags ...string) error {
	args := append([]string{"test", "-c", "-vet=off", unoptimized, "-o", binary}, flags...)
	return run(ctx, pkg, env, "go", args...)
}
