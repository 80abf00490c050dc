#!/usr/bin/env bash
# Runs the scenarios of tests/progress with the library of a commit and with that of the
# working tree, and fails if a class of caller is worse off with the latter.
#
#   scripts/compare.sh [COMMIT [SEED...]]
#
# A missing or empty COMMIT means the last release.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/build-flags.sh
. scripts/build-flags.sh
go=${GO:-go}
if ! base=$(git rev-parse --quiet --verify --end-of-options "${1:-$(<api/release.txt)}^{commit}"); then
	echo "usage: make compare [BASE=<commit>] [ONLY='<seed> ...'], with a commit of this clone" >&2
	exit 2
fi
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT

# Both builds use the tests and test servers of the working tree.
git archive --prefix=base/ "$base" | tar -xf - -C "$scratch"
for path in tests internal/redistest internal/faultproxy; do
	rm -rf "$scratch/base/$path"
	cp -R "$path" "$scratch/base/$path"
done
# The scenarios do not need the conformance suite, which may use an API that the base lacks.
rm "$scratch/base/tests/internal/fixture/conformance.go"
GOWORK=off "$go" -C "$scratch/base/tests" test -mod=mod -vet=off -c -o "$scratch/base.test" ./progress
cd tests/progress
"$go" test -vet=off -c -o "$scratch/new.test" .
"$go" build -o "$scratch/compare" ./compare
"$scratch/compare" "$scratch/base.test" "$scratch/new.test" "${@:2}"
