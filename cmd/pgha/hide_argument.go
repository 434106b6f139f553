package main

import (
	"os"
	"strings"
	"unsafe"
)

// hideArgument overwrites a secret flag value in this process's command line, which every local user can read.
// It returns a copy of the secret, because the original string may share the overwritten memory.
func hideArgument(secret string) string {
	secret = strings.Clone(secret)
	for _, arg := range os.Args[1:] {
		if arg != secret && !strings.HasSuffix(arg, "="+secret) {
			continue
		}
		// On Linux, os.Args points into the writable memory that /proc/PID/cmdline shows.
		memory := unsafe.Slice(unsafe.StringData(arg), len(arg))
		copy(memory[len(arg)-len(secret):], strings.Repeat("x", len(secret)))
	}
	return secret
}
