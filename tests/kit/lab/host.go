package lab

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os/exec"
	"os/user"
	"sync"
	"sync/atomic"

	"pgha/internal/lab/netlab"
	"pgha/tests/kit/clock"
)

// Host is a simulated host in a lab. It is safe for concurrent use.
type Host struct {
	*netlab.Host
	lab *Lab
	// disks lists the root disk, if it is real, and then the volumes. It is set before boot.
	disks  []disk
	clock  *clock.Clock // nil without the option OwnClocks
	remote atomic.Bool

	power  sync.Mutex // serializes PowerOn, PowerOff, Freeze and Thaw
	frozen []int      // PIDs that Freeze has stopped; guarded by power
}

// PowerOn boots the host with its existing disk and an empty /run. Cut links stay cut. It is a no-op if the host is on.
func (h *Host) PowerOn(ctx context.Context) error {
	h.power.Lock()
	defer h.power.Unlock()
	if h.Alive() {
		return nil
	}
	h.frozen = nil
	if err := h.Sync(); err != nil { // what the test has changed through Dir
		return err
	}
	if err := h.Host.PowerOn(ctx); err != nil {
		return err
	}
	return h.installClock(ctx)
}

// PowerOff is [netlab.Host.PowerOff], also for a frozen host. Real disks lose their unsynced writes. The processes end first, so that
// the outage begins at once and none of them sees its disk fail.
func (h *Host) PowerOff() error {
	h.power.Lock()
	defer h.power.Unlock()
	h.frozen = nil
	losesWrites := h.lab.realDisks && h.Alive()
	if losesWrites && h.lab.cloudDisks {
		restore := h.suspendDiskLimits()
		defer restore()
	}
	if err := h.Host.PowerOff(); err != nil || !losesWrites {
		return err
	}
	if err := h.discardUnsyncedWrites(); err != nil {
		return fmt.Errorf("power off %s: %w", h.Name(), err)
	}
	return nil
}

// PowerOff cuts the power of several hosts together.
func PowerOff(hosts ...*Host) error {
	errs := make([]error, len(hosts))
	var cuts sync.WaitGroup
	for i, h := range hosts {
		cuts.Go(func() { errs[i] = h.PowerOff() })
	}
	cuts.Wait()
	return errors.Join(errs...)
}

// CommandAs is Command as another user, with that user's groups and home. Start fails if there is no such user.
func (h *Host) CommandAs(ctx context.Context, name, path string, args ...string) *exec.Cmd {
	u, err := user.Lookup(name)
	if err != nil {
		return &exec.Cmd{Err: fmt.Errorf("run as %s on %s: %w", name, h.Name(), err)}
	}
	// A change of the user clears the death signal.
	asUser := []string{"--pdeathsig", "KILL", "--reuid", u.Uid, "--regid", u.Gid, "--init-groups", "--", path}
	cmd := h.Command(ctx, "setpriv", append(asUser, args...)...)
	cmd.Env = append(cmd.Env, "HOME="+u.HomeDir)
	return cmd
}

// RunAs is Run as another user.
func (h *Host) RunAs(ctx context.Context, user, path string, args ...string) (string, error) {
	return h.Output(h.CommandAs(ctx, user, path, args...))
}

// Dial connects from inside the host's network; addr is as for Lab.Dial. With network "unix" it is the path of a socket on the host.
func (h *Host) Dial(ctx context.Context, network, addr string) (net.Conn, error) {
	pid := h.PID()
	if pid == 0 {
		return nil, fmt.Errorf("dial %s: %w", addr, h.ErrOff())
	}
	var d net.Dialer
	if network == "unix" {
		return d.DialContext(ctx, network, h.Path(addr))
	}
	return h.lab.DialFrom(ctx, &d, fmt.Sprintf("/proc/%d/ns/net", pid), network, addr)
}
