#!/usr/bin/env bash
# Injects one bug at a time with a build overlay, and checks that the given tests fail.
# The lists of bugs are in scripts/mutations. The working tree is not modified.
#
#   scripts/mutations.sh           run all mutations
#   scripts/mutations.sh REGEX     run those whose names match
#   scripts/mutations.sh --check   only verify that each mutation still applies and that
#                                  its tests exist; also covers the soak and interop tests
set -euo pipefail
cd "$(dirname "$0")/.."
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT
go=${GO:-go} only=${1:-.} status=0

# Every mutation recompiles most of the library, which is faster without optimizations.
build=("$go" test -c -vet=off -ldflags='-s -w' -gcflags='github.com/holdfast-go/...=-N -l -dwarf=false')
find . -name '*_test.go' -not -path './*/.*' -exec grep -H '^func Test' {} + >"$scratch/tests"

# Usage: [long=true] [valkey=true] mutate NAME TESTS FILE OLD NEW
#
# Replaces the first OLD in FILE with NEW. TESTS is a pattern for "go test -run" that
# begins with the name of a test, or with enough of it to identify its package. With long,
# the tests run without -short.
mutate() {
	local name=$1 tests=$2 file=$3 old=$4 new=$5 source package
	source=$(<"$file")
	package=$(sed -En "s,/[^/]*:func ${tests%%/*}.*,,p" "$scratch/tests" | sort -u)
	if [[ $source != *"$old"* ]]; then
		fail "mutation \"$name\": $file no longer contains: $old"
	elif [ ! -d "$package" ]; then
		fail "mutation \"$name\": exactly one package must have the test $tests"
	elif [[ $only != --check && $name =~ $only ]]; then
		printf '%s\n' "${source%%"$old"*}$new${source#*"$old"}" >"$scratch/mutant"
		printf '{"Replace": {"%s": "%s"}}' "$file" "$scratch/mutant" >"$scratch/overlay.json"
		inject
	fi
}

# inject runs the tests of the current mutation without and with the bug.
inject() {
	local original=$scratch/${package//\//_}.test
	[ -f "$original" ] || "${build[@]}" -o "$original" "$package"
	if ! run "$original"; then
		cat "$scratch/output"
		fail "FAILS WITHOUT THE BUG: $name"
	elif ! "${build[@]}" -overlay "$scratch/overlay.json" -o "$scratch/mutant.test" "$package"; then
		fail "DOES NOT COMPILE: $name"
	elif ! run "$scratch/mutant.test" && grep -m 2 -e '--- FAIL' "$scratch/output"; then
		echo "caught: $name"
	else
		cat "$scratch/output"
		fail "NOT CAUGHT: $name"
	fi
}

# run runs the tests of the current mutation in a test binary.
run() (
	local short=true
	[ -z "${long:-}" ] || short=false
	if [ -n "${valkey:-}" ]; then
		HOLDFAST_REDIS_SERVER=$(scripts/server.sh valkey-server 9.1 "$scratch/valkey")
		export HOLDFAST_REDIS_SERVER
	fi
	cd "$package"
	"$1" -test.short=$short -test.failfast -test.timeout 2m -test.run "$tests" >"$scratch/output" 2>&1
)

fail() {
	echo "$1" >&2
	status=1
}

for list in scripts/mutations/*.sh; do
	# shellcheck source=/dev/null
	. "$list"
done

if [ "$only" = --check ]; then
	for module in tests/soak tests/interop; do
		"$go" -C $module test -count=1 -vet=off ./mutations || status=1
	done
fi
exit $status
