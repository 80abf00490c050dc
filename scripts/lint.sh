#!/usr/bin/env bash
# Runs gofmt, go vet and staticcheck on every module, and govulncheck on the library.
# "lint.sh core" skips govulncheck and go vet for macOS, which take minutes to build.
set -euo pipefail
cd "$(dirname "$0")/.."
unformatted=$(gofmt -l .)
if [ -n "$unformatted" ]; then
	echo "gofmt would change:" >&2
	echo "$unformatted" >&2
	exit 1
fi
for module in . cmd/holdfast tests tests/dashboard examples/adapters bench interop soak; do
	echo "lint $module"
	(
		cd "$module"
		go vet ./...
		go run honnef.co/go/tools/cmd/staticcheck@v0.8.2 ./...
	)
done
[ "${1:-}" != core ] || exit 0
echo "vet for macOS"
GOOS=darwin go vet ./... ./cmd/holdfast/... ./tests/...
# govulncheck needs the vulnerability database. If that is unreachable, warn and continue.
if ! go run golang.org/x/vuln/cmd/govulncheck@v1.9.0 ./... >govulncheck.out 2>&1; then
	if grep -q 'Vulnerability #' govulncheck.out; then
		cat govulncheck.out >&2
		rm -f govulncheck.out
		exit 1
	fi
	echo "govulncheck could not run here: $(tail -1 govulncheck.out)" >&2
fi
rm -f govulncheck.out
