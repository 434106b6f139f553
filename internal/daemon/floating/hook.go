package floating

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"strings"
	"syscall"
	"time"

	"pgha/internal/base/poll"
	"pgha/internal/base/run"
	"pgha/internal/host/floatip"
)

const (
	subjectHook = "floating address hook"
	hookTimeout = 30 * time.Second
)

// repeatHook calls the hook until it has succeeded twice, hookTimeout apart. The second call overrides a late call of the previous primary.
func (m *Manager) repeatHook(ctx context.Context, a netip.Addr) {
	for successes, backoff := 0, time.Second; successes < 2; {
		err := runHook(ctx, hookTimeout, m.n.Paths.FloatingHook(), a.String(), m.n.Config.Name)
		m.mu.Lock()
		if ctx.Err() == nil {
			m.setPublished(m.published || err == nil)
			m.problem(subjectHook, err)
		}
		m.mu.Unlock()
		pause := hookTimeout
		if err == nil {
			successes++
		} else {
			pause, backoff = backoff, min(2*backoff, hookTimeout)
		}
		if !poll.Sleep(ctx, pause) {
			return
		}
	}
}

// runHook runs the hook once, and kills it with its children when ctx ends.
func runHook(ctx context.Context, timeout time.Duration, path string, args ...string) error {
	if _, err := floatip.HasHook(path); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, fmt.Errorf("timed out after %s", timeout))
	defer cancel()
	cmd := run.Command(ctx, path, args...)
	cmd.Env = []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"}
	cmd.SysProcAttr, cmd.WaitDelay = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}, time.Second
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w, output %q", path, cmp.Or(context.Cause(ctx), err), strings.TrimSpace(string(out[max(0, len(out)-200):])))
	}
	return nil
}
