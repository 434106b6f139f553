package host

import (
	"context"
	"fmt"
	"io"
	"os/exec"
	"strings"
)

// RemovePackages removes packages by name, with their configuration left in place, and copies
// apt-get's output to out. With the last of a PostgreSQL goes what apt was told for its sake.
func RemovePackages(ctx context.Context, names []string, out io.Writer) error {
	apt, err := exec.LookPath("apt-get")
	if err != nil {
		return fmt.Errorf("remove %s: this host has no apt-get: remove them yourself", strings.Join(names, " "))
	}
	if err := runApt(ctx, apt, out, "remove", append([]string{"--yes", allowHeld, "--"}, names...)...); err != nil {
		return err
	}
	left, err := PostgresBinDirs()
	if err != nil {
		return err
	}
	return removeSources("/etc/apt", left)
}
