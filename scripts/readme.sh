#!/usr/bin/env bash
# Runs the commands of README.md unmodified in a copy of the working tree that has no
# git history, with an empty module cache and no git configuration. It leaves out
# "make test", which also runs the README's program against a server.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/scratch.sh
. scripts/scratch.sh

# Indented lines are commands, and the first Go block is the program.
commands=$(awk '/^```/ { fenced = !fenced } !fenced && sub(/^    /, "")' README.md | grep -v '^make test')
program=$(awk '/^```$/ && go { exit } go { print } /^```go$/ { go = 1 }' README.md)
cd "$scratch/holdfast"
while IFS= read -r command; do
	echo "\$ $command"
	eval "$command" </dev/null >>"$scratch/output" 2>&1 || {
		tail -n 30 "$scratch/output"
		exit 1
	}
done <<<"$commands"
grep 'with the lock   no violations' "$scratch/output"
echo "$program" >main.go
go mod tidy
go build .
"$GOBIN/holdfast" version
go -C "$scratch/holdfast/cmd/holdfast" run . version
