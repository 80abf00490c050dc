#!/usr/bin/env bash
# Runs the demo, draws docs/demo.svg from two of its frames, and prints those frames.
set -euo pipefail
cd "$(dirname "$0")/../cmd/holdfast/internal/demo"
"${GO:-go}" test -count=1 -v -run '^TestDrawPicture$' . -picture ../../../../docs/demo.svg | grep -v '^=== RUN\|^--- PASS\|^PASS$\|^ok '
