package lab

import (
	"context"
	"fmt"
	"net"
	"os/exec"
	"os/user"
	"sync"
	"sync/atomic"

	"pgha/internal/lab/netlab"
)

// Host is a simulated host in a lab. It is safe for concurrent use.
type Host struct {
	*netlab.Host
	lab *Lab
	// volumes lists the mount points of the host's volumes. It is set before boot.
	volumes []string
	remote  atomic.Bool

	power  sync.Mutex // serializes PowerOn, PowerOff, Freeze and Thaw
	frozen []int      // PIDs that Freeze has stopped; guarded by power
}

// PowerOn boots the host with its existing disk and an empty /run. Cut links stay cut. It is a no-op if the host is on.
func (h *Host) PowerOn(ctx context.Context) error {
	h.power.Lock()
	defer h.power.Unlock()
	if !h.Alive() {
		h.frozen = nil
	}
	return h.Host.PowerOn(ctx)
}

// PowerOff is [netlab.Host.PowerOff], also for a frozen host.
func (h *Host) PowerOff() error {
	h.power.Lock()
	defer h.power.Unlock()
	h.frozen = nil
	return h.Host.PowerOff()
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
