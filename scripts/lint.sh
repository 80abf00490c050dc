#!/usr/bin/env bash
# Runs gofmt, go vet and staticcheck on every module, and govulncheck on the library.
# "lint.sh core" skips govulncheck, go vet for macOS, and go vet and staticcheck for the two
# modules with large dependencies. Each of these takes minutes to build, and runs nightly.
# "lint.sh download" only downloads the modules that "lint.sh core" needs.
set -euo pipefail
cd "$(dirname "$0")/.."

modules=(. cmd/holdfast tests examples/tracing bench tests/interop tests/soak)
[ $# != 0 ] || modules+=(tests/dashboard examples/adapters)

if [ "${1:-}" = download ]; then
	GOWORK=off go -C scripts/tools mod download
	for module in "${modules[@]}"; do
		go -C "$module" list -deps -test ./... >/dev/null
	done
	exit 0
fi

unformatted=$(gofmt -l .)
if [ -n "$unformatted" ]; then
	echo "gofmt would change:" >&2
	echo "$unformatted" >&2
	exit 1
fi
staticcheck=$(GOWORK=off go -C scripts/tools tool -n staticcheck)
for module in "${modules[@]}"; do
	echo "lint $module"
	(
		cd "$module"
		go vet ./...
		"$staticcheck" ./...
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
