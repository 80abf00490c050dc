#!/usr/bin/env bash
# Plays the demo, draws docs/demo.svg from two frames of it, and prints these frames.
set -euo pipefail
cd "$(dirname "$0")/../cmd/holdfast/internal/demo"
"${GO:-go}" test -count=1 -v -run '^TestPictureOfAShow$' . -picture ../../../../docs/demo.svg | grep -v '^=== RUN\|^--- PASS\|^PASS$\|^ok '
