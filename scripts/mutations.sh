#!/usr/bin/env bash
# Injects one bug at a time with a build overlay, and checks that the given tests fail.
# The lists of bugs are in scripts/mutations. The working tree is not modified.
#
#   scripts/mutations.sh           run all mutations
#   scripts/mutations.sh REGEX     run those whose names match
#   scripts/mutations.sh --check   only verify that each mutation still applies and that
#                                  its tests exist; also covers the soak and interop tests
#
# JOBS mutations run concurrently. The default is two more than the number of cores,
# because many failing tests wait for a timeout.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/build-flags.sh
. scripts/build-flags.sh
scratch=$(mktemp -d)
trap 'wait; rm -rf "$scratch"' EXIT
go=${GO:-go} only=${1:-.} max_jobs=${JOBS:-$(($(getconf _NPROCESSORS_ONLN) + 2))} started=0
touch "$scratch"/{passed,caught,failures}

# Every mutation recompiles most of the library, which is faster without optimizations.
build=("$go" test -c -vet=off -gcflags='github.com/holdfast-go/...=-N -l -dwarf=false')
find . -name '*_test.go' -not -path './*/.*' -exec grep -H '^func Test' {} + >"$scratch/tests"

# Usage: [long=true] [valkey=true] [panic=TEXT] mutate NAME TESTS FILE OLD NEW
#
# Replaces the first OLD in FILE with NEW. TESTS is a pattern for "go test -run" that
# begins with the name of a test, or with enough of it to identify its package. With long,
# the tests run without -short. With panic, a crash with that message counts as a failure.
mutate() {
	local name=$1 tests=$2 file=$3 old=$4 new=$5 source package
	source=$(<"$file")
	package=$(sed -En "s,/[^/]*:func ${tests%%/*}.*,,p" "$scratch/tests" | sort -u)
	if [[ $source != *"$old"* ]]; then
		fail "mutation \"$name\": $file no longer contains: $old"
	elif [ ! -d "$package" ]; then
		fail "mutation \"$name\": exactly one package must have the test $tests"
	elif [[ $only != --check && $name =~ $only ]]; then
		local job=$scratch/$((++started)) original=$scratch/${package//\//_}.test
		mkdir "$job"
		printf '%s\n' "${source%%"$old"*}$new${source#*"$old"}" >"$job/mutant"
		printf '{"Replace": {"%s": "%s"}}' "$file" "$job/mutant" >"$job/overlay.json"
		while (($(jobs -pr | wc -l) >= max_jobs)); do sleep 0.2; done
		# Jobs share the original binary and the server, so neither is created in a job.
		[ -f "$original" ] || "${build[@]}" -o "$original" "$package"
		if [[ ${valkey:-} && ! ${valkey_server:-} ]]; then
			valkey_server=$(scripts/server.sh valkey-server 9.1 "$scratch/valkey")
		fi
		{
			inject >"$job/report" 2>&1
			cat "$job/report"
			rm -r "$job"
		} &
	fi
}

# inject runs the tests of the current mutation without and with the bug.
inject() {
	if ! run_original; then
		cat "$job/output"
		fail "FAILS WITHOUT THE BUG: $name"
	elif ! "${build[@]}" -overlay "$job/overlay.json" -o "$job/mutant.test" "$package"; then
		fail "DOES NOT COMPILE: $name"
	elif ! run "$job/mutant.test" && grep -m 2 -e '--- FAIL' ${panic:+-e "^panic: .*$panic"} "$job/output"; then
		echo "caught: $name" | tee -a "$scratch/caught"
	else
		cat "$job/output"
		fail "NOT CAUGHT: $name"
	fi
}

# run_original runs the tests without the bug, unless they have already passed.
run_original() {
	local key="$tests long=${long:-} valkey=${valkey:-}"
	grep -qxF "$key" "$scratch/passed" || { run "$original" && echo "$key" >>"$scratch/passed"; }
}

# run runs the tests of the current mutation in a test binary.
run() (
	local short=true timeout=2m
	[ -z "${long:-}" ] || short=false timeout=10m # some build older versions
	[ -z "${valkey:-}" ] || export HOLDFAST_REDIS_SERVER=$valkey_server
	cd "$package"
	"$1" -test.short=$short -test.failfast -test.timeout $timeout -test.run "$tests" >"$job/output" 2>&1
)

fail() {
	echo "$1" | tee -a "$scratch/failures" >&2
}

for list in scripts/mutations/*.sh; do
	# shellcheck source=/dev/null
	. "$list"
done
wait

if [ "$only" = --check ]; then
	# A list of files builds in the root workspace. In their own modules, these packages
	# would download and compile a second version of go-redis.
	for module in tests/soak tests/interop; do
		"$go" test -count=1 -vet=off $module/mutations/*.go | sed "s,command-line-arguments,$module/mutations," ||
			fail "the mutations of $module do not apply"
	done
else
	caught=$(($(wc -l <"$scratch/caught")))
	echo "caught $caught of $started mutations in $SECONDS s"
	cat "$scratch/failures" >&2
	((started > 0)) || fail "no mutation matches $only"
	((caught == started)) || exit 1
fi
[ ! -s "$scratch/failures" ]
