# shellcheck shell=bash
# Source this in the repository root. It copies the working tree, without history, to
# $scratch/holdfast, and switches to an empty module cache and git configuration.
scratch=$(mktemp -d)
trap 'chmod -R u+w "$scratch"; rm -rf "$scratch"' EXIT # the module cache is read-only
mkdir "$scratch/holdfast"
tar -cf - --exclude .git --exclude .servers --exclude target --exclude ./dist . | tar -xf - -C "$scratch/holdfast"
export GOMODCACHE=$scratch/modules GOBIN=$scratch/bin
export GIT_CONFIG_GLOBAL=$scratch/gitconfig GIT_CONFIG_NOSYSTEM=1 GIT_TERMINAL_PROMPT=0
# Keeps the temporary paths out of the build cache's keys.
GOFLAGS="$(go env GOFLAGS) -trimpath"
export GOFLAGS
