package apt

import (
	"context"
	"fmt"
	"io"
	"os/exec"
	"strings"

	"pgha/internal/base/host"
)

// RemovePackages removes packages, keeps their configuration and copies apt-get's output to out. It also deletes the apt sources
// added for PostgreSQL versions that are no longer installed.
func RemovePackages(ctx context.Context, names []string, out io.Writer) error {
	if _, err := exec.LookPath("apt-get"); err != nil {
		return fmt.Errorf("remove %s: this host has no apt-get: remove the packages manually", strings.Join(names, " "))
	}
	if err := aptGet(ctx, out, "remove", append([]string{"--yes", allowHeld, "--"}, names...)...); err != nil {
		return err
	}
	remaining, err := host.PostgresBinDirs()
	if err != nil {
		return err
	}
	return removeSources("/etc/apt", remaining)
}
