# shellcheck shell=bash
# Source this to build for tests. The flags are part of the build cache's keys, so they are
# in the environment, where the go commands that tests start also find them.
#
# Only a debugger needs DWARF and symbols, and code compiles about 40% faster without
# inlining. The last matching pattern applies, so the standard library and holdfast's
# library keep their inlining, which affects allocations and call sites.
GOFLAGS="$("${GO:-go}" env GOFLAGS) -ldflags=-s '-gcflags=all=-dwarf=false -l'"
GOFLAGS+=" -gcflags=std=-dwarf=false -gcflags=github.com/holdfast-go/...=-dwarf=false"
GOFLAGS+=" '-gcflags=github.com/holdfast-go/holdfast/tests/...=-dwarf=false -l'"
GOFLAGS+=" '-gcflags=github.com/holdfast-go/holdfast/cmd/...=-dwarf=false -l'"
export GOFLAGS
export GOGC=400 # the compiler and staticcheck then need about 14% less processor time
