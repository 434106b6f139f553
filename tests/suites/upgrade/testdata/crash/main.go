// Command crash simulates a pgha binary that passes every preflight check and then fails. When run as the daemon it exits at
// once, or hangs if its version ends in -rc1.
package main

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"time"
)

var version = "v0.0.0"

func main() {
	switch args := os.Args[1:]; {
	case slices.Equal(args, []string{"version", "--json"}):
		fmt.Printf(`{"program": "pgha", "version": %q}`, version)
	case slices.Equal(args, []string{"run", "--check"}):
	case strings.HasSuffix(version, "-rc1"):
		for { // an empty select would trigger the deadlock detector
			time.Sleep(time.Hour)
		}
	default:
		// The exit status of a panic without its stack trace, which the tests would report as a real crash.
		fmt.Fprintln(os.Stderr, "this is a broken pgha")
		os.Exit(2)
	}
}
