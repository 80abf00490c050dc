#!/usr/bin/env bash
# Checks that the CLI builds with the library version that cmd/holdfast/go.mod requires.
# "go install" uses that version, whereas go.work selects the working tree. Needs the full
# history.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/build-flags.sh
. scripts/build-flags.sh
go=${GO:-go} module=github.com/holdfast-go/holdfast
scratch=$(mktemp -d)
trap 'rm -rf "$scratch" "${library:-}"' EXIT

version=$(awk -v module=$module '$1 == module { print $2 }' cmd/holdfast/go.mod)
revision=$version # a tag, or a pseudo-version that ends with a commit
[[ ! $version =~ [0-9]{14}-([0-9a-f]{12})$ ]] || revision=${BASH_REMATCH[1]}
if ! git merge-base --is-ancestor "$revision" HEAD; then
	echo "cmd/holdfast requires library $version, which is not in the history of HEAD." >&2
	echo "Run scripts/release.sh --pin, or git fetch --unshallow in a shallow clone." >&2
	exit 1
fi
# The path is part of the build cache's keys, so it is the same in every run.
library=$(git rev-parse --absolute-git-dir)/pinned-library
rm -rf "$library" && mkdir "$library"
git archive "$revision" | tar -xf - -C "$library"

cp cmd/holdfast/go.{mod,sum} "$scratch"
export GOWORK=off
"$go" mod edit -replace "$module=$library" "$scratch/go.mod"
if ! "$go" -C cmd/holdfast build -modfile="$scratch/go.mod" -gcflags="$module/...=-N -l -dwarf=false" -o /dev/null .; then
	echo "cmd/holdfast does not build with library $version, which its go.mod requires." >&2
	echo "If it uses a newer API, commit and run scripts/release.sh --pin." >&2
	exit 1
fi
