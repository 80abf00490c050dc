#!/usr/bin/env bash
# Usage: server.sh PACKAGE VERSION DIR
#
# Installs a Redis or Valkey server from conda-forge into the new directory DIR, and
# prints the path of its binary.
set -euo pipefail
command -v micromamba >/dev/null || { echo "micromamba is missing: it fetches $1 $2 (https://mamba.readthedocs.io)" >&2; exit 1; }
micromamba create -y -q -p "$3" -c conda-forge --override-channels "$1=$2" >&2
echo "$3/bin/$1"
