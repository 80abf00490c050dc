//go:build unix

package main

import (
	"os"
	"strings"
	"unsafe"

	"github.com/holdfast-go/holdfast/cmd/holdfast/internal/connection"
)

// hideArguments removes passwords from the process list, which every user can read. That
// includes the arguments of run's command, which may be another holdfast.
//
// The strings of os.Args point to the memory that the kernel shows, so this must be called
// before anything has kept one of them. It replaces them with intact copies.
func hideArguments() {
	for i := 1; i < len(os.Args); i++ {
		arg := os.Args[i]
		os.Args[i] = strings.Clone(arg)
		shown := connection.HidePassword(arg)
		if url, ok := strings.CutPrefix(arg, "--redis="); ok {
			shown = "--redis=" + connection.Redact(url)
		} else if os.Args[i-1] == "--redis" {
			shown = connection.Redact(arg)
		}
		if shown != arg {
			copy(unsafe.Slice(unsafe.StringData(arg), len(arg)), shown+strings.Repeat(" ", len(arg)))
		}
	}
}
