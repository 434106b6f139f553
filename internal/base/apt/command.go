package apt

import (
	"context"
	"fmt"
	"io"
	"os/exec"
	"strings"
	"time"

	"pgha/internal/base/poll"
	"pgha/internal/base/run"
)

// lockTimeout bounds the wait for another apt, such as a background upgrade.
const lockTimeout = 5 * time.Minute

// Command prepares a program that may run the package manager, which then asks no question and restarts no service.
func Command(ctx context.Context, program string, args ...string) *exec.Cmd {
	cmd := run.Command(ctx, program, args...)
	cmd.Env = append(cmd.Env, "DEBIAN_FRONTEND=noninteractive", "APT_LISTCHANGES_FRONTEND=none", "NEEDRESTART_SUSPEND=1")
	run.StopGently(cmd, time.Minute) // SIGKILL would leave packages half configured
	return cmd
}

// aptGet runs a verb of apt-get that needs its locks. On a fresh host the distribution's own upgrades often hold them.
func aptGet(ctx context.Context, out io.Writer, verb string, args ...string) (err error) {
	options := []string{"-q", "-o", fmt.Sprintf("DPkg::Lock::Timeout=%.0f", lockTimeout.Seconds()), "-o", "DPkg::Use-Pty=0", verb}
	// DPkg::Lock::Timeout does not cover the locks on the lists and the archive.
	poll.Holds(ctx, 2*time.Second, lockTimeout, func() bool {
		err = stream(Command(ctx, "apt-get", append(options, args...)...), out, "apt-get "+verb)
		return !printed(err, lockedRE)
	})
	return withRemedy(err)
}

// stream runs cmd and copies its output to out. An error quotes the cause.
func stream(cmd *exec.Cmd, out io.Writer, label string) error {
	var all strings.Builder
	both := io.MultiWriter(out, &all)
	cmd.Stdout, cmd.Stderr = both, both
	if err := cmd.Run(); err != nil {
		return commandError{label, err, all.String()}
	}
	return nil
}
