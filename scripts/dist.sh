#!/usr/bin/env bash
# Builds the CLI into dist/, with checksums. VERSION is the version that it reports, by
# default from git describe. TARGETS lists os/arch pairs, by default all supported ones.
set -euo pipefail
cd "$(dirname "$0")/.."
version=${VERSION:-$(git describe --tags --always --dirty 2>/dev/null || echo devel)} # a source archive has no history
rm -rf dist
mkdir dist
for target in ${TARGETS:-linux/amd64 linux/arm64 darwin/amd64 darwin/arm64 windows/amd64 windows/arm64}; do
	name=holdfast-${target/\//-}
	[ "${target%/*}" != windows ] || name=$name.exe
	GOOS=${target%/*} GOARCH=${target#*/} CGO_ENABLED=0 "${GO:-go}" -C cmd/holdfast build -trimpath -ldflags "-s -w -X main.release=$version" -o "$PWD/dist/$name" .
done
cd dist
if command -v sha256sum >/dev/null; then sha256sum holdfast-*; else shasum -a 256 holdfast-*; fi >SHA256SUMS
cat SHA256SUMS
