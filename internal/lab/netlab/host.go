package netlab

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"sync"
	"syscall"
	"time"
)

// bootTimeout bounds PowerOn on a machine that is very busy.
const bootTimeout = 60 * time.Second

// Host is a simulated host in a lab. It is safe for concurrent use.
type Host struct {
	lab   *Lab
	name  string
	index int
	dir   string

	power sync.Mutex // serializes PowerOn and PowerOff

	mu      sync.Mutex
	bridge  string
	cgroup  string    // the directory of the cgroup for commands, or ""
	running *initProc // nil when off
}

// initProc is a host's PID 1.
type initProc struct {
	*os.Process
	stdin  *os.File // init exits when this is closed
	exited chan struct{}
}

// Name is the host's name in the lab, and its host name.
func (h *Host) Name() string { return h.name }

// Addr is the host's address, which stays the same over a power cycle.
func (h *Host) Addr() netip.Addr { return addrOf(h.lab.subnet, firstHost+h.index) }

// Dir returns the machine directory that backs the host's disk: etc, lib and log.  Mounts on it are visible only through Path.
func (h *Host) Dir() string { return h.dir }

// Alive reports whether the host is powered on.
func (h *Host) Alive() bool { return h.init() != nil }

// PID is the machine's PID of the host's init, for nsenter, or 0 when off.
func (h *Host) PID() int {
	if p := h.init(); p != nil {
		return p.Pid
	}
	return 0
}

// Path maps a host path to a machine path, which is valid while the host is on. Absolute symlinks such as /var/run resolve to the
// machine's own files, so pass their target. Never use the result to remove a mount point such as /var/lib/pgha: the kernel
// allows that from outside, and unmounts the disk from all hosts of all labs on the machine.
func (h *Host) Path(path string) string {
	return filepath.Join("/proc", strconv.Itoa(h.PID()), "root", path)
}

func (h *Host) init() *initProc {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.running == nil {
		return nil
	}
	select {
	case <-h.running.exited:
		return nil
	default:
		return h.running
	}
}

// ErrOff returns the error of an action that needs the host to be on.
func (h *Host) ErrOff() error { return fmt.Errorf("host %s is off", h.name) }

// PowerOn boots the host with its existing disk and an empty /run. It is a no-op if the host is on.
func (h *Host) PowerOn(ctx context.Context) error {
	h.power.Lock()
	defer h.power.Unlock()
	if h.Alive() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, bootTimeout)
	defer cancel()
	p, err := h.boot(ctx)
	if err != nil {
		return fmt.Errorf("power on %s: %w", h.name, err)
	}
	h.mu.Lock()
	h.running = p
	h.mu.Unlock()
	return nil
}

func (h *Host) boot(ctx context.Context) (_ *initProc, err error) {
	in, stdin, err := os.Pipe()
	if err != nil {
		return nil, fmt.Errorf("create pipe: %w", err)
	}
	replyPipe, out, err := os.Pipe()
	if err != nil {
		return nil, errors.Join(fmt.Errorf("create pipe: %w", err), in.Close(), stdin.Close())
	}
	defer func() { _ = replyPipe.Close() }()
	cmd := exec.Command("/proc/self/exe")
	cmd.Args = []string{initName, h.name}
	cmd.Env = []string{initEnv + "=1", "GOMAXPROCS=1"}
	cmd.Stdin, cmd.Stdout = in, out
	cmd.Dir = "/"
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Setsid: true,
		Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS | syscall.CLONE_NEWPID |
			syscall.CLONE_NEWUTS | syscall.CLONE_NEWIPC,
		Pdeathsig: syscall.SIGKILL,
	}
	err = h.lab.RunInSwitch(cmd.Start)
	err = errors.Join(err, in.Close(), out.Close())
	if cmd.Process == nil {
		return nil, errors.Join(fmt.Errorf("start init: %w", err), stdin.Close())
	}
	p := &initProc{Process: cmd.Process, stdin: stdin, exited: make(chan struct{})}
	go func() {
		defer close(p.exited)
		// The exit status is irrelevant.
		_ = cmd.Wait()
	}()
	stop := context.AfterFunc(ctx, func() { _ = p.Kill() })
	defer stop()
	if err == nil {
		err = h.handshake(p, replyPipe)
	}
	if err != nil {
		if ctx.Err() != nil {
			err = errors.Join(err, ctx.Err())
		}
		_ = p.Kill() // may have exited already
		<-p.exited
		return nil, errors.Join(err, stdin.Close(), h.lab.RunInSwitch(h.unplug))
	}
	return p, nil
}

func (h *Host) handshake(p *initProc, replyPipe io.Reader) error {
	if err := h.lab.RunInSwitch(func() error { return h.plugIn(p.Pid) }); err != nil {
		return err
	}
	s := hostSpec{Name: h.name, Dir: h.dir, HostsFile: filepath.Join(h.lab.dir, hostsFile), Index: h.index, Subnet: h.lab.subnet}
	if err := json.NewEncoder(p.stdin).Encode(s); err != nil {
		return fmt.Errorf("instruct init: %w", err)
	}
	reply, err := io.ReadAll(io.LimitReader(replyPipe, 4096))
	if err != nil {
		return fmt.Errorf("read init's answer: %w", err)
	}
	if string(reply) != readyReply {
		return fmt.Errorf("init failed (does main call netlab.RunIfInit first?): %q", reply)
	}
	return nil
}

// PowerOff takes the link down, so that peers are not notified, and then kills all processes of the host at once. The disk
// survives, including unsynced writes; /run, /dev/shm and System V memory are lost. It is a no-op if the host is off.
func (h *Host) PowerOff() error {
	h.power.Lock()
	defer h.power.Unlock()
	h.mu.Lock()
	p := h.running
	h.running = nil
	h.mu.Unlock()
	if p == nil {
		return nil
	}
	err := h.lab.RunInSwitch(h.SetPortDown)
	if kerr := p.Kill(); kerr != nil && !errors.Is(kerr, os.ErrProcessDone) {
		err = errors.Join(err, fmt.Errorf("kill init: %w", kerr))
	}
	<-p.exited // an init outlives all other processes of its namespace
	err = errors.Join(err, p.stdin.Close(), h.lab.RunInSwitch(h.unplug))
	if err != nil {
		return fmt.Errorf("power off %s: %w", h.name, err)
	}
	return nil
}
