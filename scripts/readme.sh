#!/usr/bin/env bash
# Runs the commands of README.md, docs/reference.md and docs/installing.md unmodified in a
# copy of the working tree that has no git history, with an empty module cache and no git
# configuration. It leaves out "make test", which also runs the README's program against a
# server.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/scratch.sh
. scripts/scratch.sh

# follow runs the commands in the Markdown on its input, which are the indented lines.
follow() {
	local commands command
	commands=$(awk '/^```/ { fenced = !fenced } !fenced && sub(/^    /, "")' | grep -v '^make test') || {
		echo "the page or section has no commands" >&2
		exit 1
	}
	while IFS= read -r command; do
		echo "\$ $command"
		eval "$command" </dev/null >>"$scratch/output" 2>&1 || {
			tail -n 30 "$scratch/output"
			exit 1
		}
	done <<<"$commands"
}

commit_all() {
	git init -q -b main
	git add -A
	git -c user.name=test -c user.email=test@localhost commit -q -m "working tree"
}

# install_for_team follows a section of docs/installing.md in a new module, commits the
# result, and changes to a colleague's checkout, which has no clone of holdfast next to it.
install_for_team() {
	cd "$(mktemp -d "$scratch/team.XXXXXX")"
	go mod init example.com/orders
	echo "$program" >main.go
	follow < <(sed -n "/^## $1\$/,/^## /p" ../holdfast/docs/installing.md)
	commit_all
	local checkout=$scratch/colleague/${PWD##*/}
	git clone -q . "$checkout"
	cd "$checkout"
}

cd "$scratch/holdfast"
program=$(awk '/^```$/ && go { exit } go { print } /^```go$/ { go = 1 }' README.md) # the first Go block
follow <docs/reference.md
follow <README.md
grep 'with the lock   no violations' "$scratch/output"
grep 'TryLock is Lock with WithWait' "$scratch/output"
echo "$program" >main.go
go mod tidy
go build .
"$GOBIN/holdfast" version
go -C "$scratch/holdfast/cmd/holdfast" run . version

install_for_team "With vendoring"
GOMODCACHE=$scratch/colleague/modules GOPROXY=off go build .

# A local repository stands in for the team's git server.
(cd "$scratch/holdfast" && commit_all)
git init -q --bare -b main "$scratch/server/team/holdfast.git"
git config --global "url.file://$scratch/server/.insteadOf" https://git.example.com/
install_for_team "From your own git remote"
GOMODCACHE=$scratch/colleague/modules go build .
go version -m orders | grep -E '=>.git.example.com/team/holdfast.git.v0.0.0-'
