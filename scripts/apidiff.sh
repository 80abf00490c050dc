#!/usr/bin/env bash
# Compares the public packages of the working tree with those of each released commit. It
# fails unless the incompatible changes are exactly those that api/apidiff.txt lists.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/build-flags.sh
. scripts/build-flags.sh
export GOWORK=off LC_ALL=C
go=${GO:-go} module=github.com/holdfast-go/holdfast list=api/apidiff.txt
released=(2a15b28 03cc1ee 6953d00 3f67a09 d36a7e5c d9c84ae0 89d3443a 20c4e6ac)
apidiff=$("$go" -C scripts/tools tool -n apidiff)
scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT

for commit in "${released[@]}"; do
	git archive --prefix="$commit/" "$commit" | tar -xf - -C "$scratch"
done
mkdir "$scratch/new"
tar -cf - --exclude .git --exclude .servers --exclude target --exclude ./dist . | tar -xf - -C "$scratch/new"

# Each line of a tree's file "types" has a package, a type and, for an alias, "=".
for tree in "${released[@]}" new; do
	rm -rf "${scratch:?}/$tree"/{api,bench,cmd,examples,tests}
	"$go" -C "$scratch/$tree" list -f '{{range .GoFiles}}{{$.ImportPath}} {{$.Dir}}/{{.}}{{"\n"}}{{end}}' ./... |
		grep -v -e "^$module/internal/" -e '^$' | while read -r package file; do
		sed -nE -e '/^type \($/,/^\)$/s/^[[:blank:]]([A-Z])/type \1/' \
			-e "s,^type ([A-Z][[:alnum:]]*) +(=?).*,$package \1 \2,p" "$file"
	done >"$scratch/$tree/types"
done

# apidiff compares a type of another package only by name, so it would miss a change to the
# methods or fields behind an alias. Package aliases embeds each type that is an alias in any
# tree, which gives it the same methods and fields.
awk '$3 == "=" { print $1, $2 }' "$scratch"/*/types | sort -u >"$scratch/aliases"
for tree in "${released[@]}" new; do
	mkdir "$scratch/$tree/aliases"
	cut -d' ' -f1,2 "$scratch/$tree/types" | grep -Fxf "$scratch/aliases" | while read -r package type; do
		name=${package##*/}
		cat >"$scratch/$tree/aliases/${name}_$type.go" <<-EOT
			package aliases
			import "$package"
			type ${name}_$type = $name.$type
			type Of_${name}_$type struct{ ${name}_$type }
		EOT
	done
	(cd "$scratch/$tree" && "$apidiff" -m -w "$scratch/$tree.api" $module)
done

for commit in "${released[@]}"; do
	"$apidiff" -m -incompatible "$scratch/$commit.api" "$scratch/new.api" 2> >(grep -v '^Ignoring internal' >&2) |
		sed "s,^-,$commit,; s,$module/,,g; s, \./, ,"
done | awk '
	{ commit = $1; sub(/^[^ ]+ /, "") }
	!seen[commit, $0]++ { commits[$0] = commits[$0] " " commit }
	END { for (report in commits) print report " @" commits[report] }
' | sort >"$scratch/reported"

# A report counts as listed only in a paragraph that starts with a reason.
awk '/^#/ { reason = 1; next } /^$/ { reason = 0 } reason' $list | sort >"$scratch/listed"
comm -23 "$scratch/reported" "$scratch/listed" | sed "s,^,not listed with a reason in $list: ," >&2
comm -13 "$scratch/reported" "$scratch/listed" | sed "s,^,no longer reported; remove from $list: ," >&2
cmp -s "$scratch/reported" "$scratch/listed"
