#!/usr/bin/env bash
# Checks that the library and the CLI install outside the checkout from a git URL,
# both as they are and after a rehearsed release. Needs the full history.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=scripts/scratch.sh
. scripts/scratch.sh
module=github.com/holdfast-go/holdfast
repository=$scratch/holdfast

git clone -q --no-checkout . "$scratch/history"
mv "$scratch/history/.git" "$repository"
git config --global user.name test
git config --global user.email test@localhost
git config --global "url.file://$repository.insteadOf" "https://$module"
git -C "$repository" add -A
git -C "$repository" commit -q --allow-empty -m "working tree"
export GOPRIVATE=$module

install() {
	cd "$(mktemp -d "$scratch/program.XXXXXX")"
	go install "$module/cmd/holdfast@$1"
	"$GOBIN/holdfast" version
	go mod init example.com/orders
	go get "$module@$1"
	go build "$module"
}

install latest
version=v0.999.0
"$repository/scripts/release.sh" $version >/dev/null
install $version
go version -m "$GOBIN/holdfast" | grep -E "dep.$module.$version"

# The module zips that Go has just created stand in for a module proxy.
proxy=file://$GOMODCACHE/cache/download
GOPROXY=$proxy GOMODCACHE=$scratch/proxied GOPRIVATE='' GOSUMDB=off go install "$module/cmd/holdfast@$version"
