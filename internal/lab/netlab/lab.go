package netlab

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// WaitDelay bounds the wait for a killed command's output while a descendant holds it open.
const WaitDelay = 5 * time.Second

// hostsFile is not a valid host name, so it cannot collide with a host's directory.
const hostsFile = "etc_hosts"

var errClosed = errors.New("the lab is closed")

// Options configures New.
type Options struct {
	Dir    string       // holds the hosts' disks; created if missing, never removed
	Subnet netip.Prefix // optional; the default is that of [Subnet]
	Env    []string     // extra environment for commands on hosts
}

// Lab is a set of hosts on one switch. It is safe for concurrent use.
type Lab struct {
	dir    string
	subnet netip.Prefix
	env    []string // extra environment for commands on hosts
	claim  *claim

	// The lab's thread lives in the switch's namespaces and is the parent of
	// every host's init, whose death signal is bound to it.
	calls      chan func()
	done       chan struct{}
	switchPath string // a path to that namespace for any process of the machine

	mu     sync.Mutex
	hosts  []*Host
	closed bool
}

// New creates an empty lab and cleans up after labs whose owner died. It needs root, and a main function that calls RunIfInit.
func New(opts Options) (*Lab, error) {
	if os.Getenv(initEnv) != "" {
		// Otherwise a program that forgets RunIfInit would re-execute itself forever.
		return nil, errors.New("create lab: this process is a host's init: call netlab.RunIfInit first thing in main")
	}
	if os.Geteuid() != 0 {
		return nil, errors.New("create lab: creating namespaces requires root: use sudo")
	}
	for _, tool := range []string{"nsenter", "setpriv"} {
		if _, err := exec.LookPath(tool); err != nil {
			return nil, fmt.Errorf("create lab: find %s (package util-linux): %w", tool, err)
		}
	}
	dir, err := filepath.Abs(opts.Dir)
	if err != nil {
		return nil, fmt.Errorf("create lab: resolve directory %q: %w", opts.Dir, err)
	}
	if opts.Dir == "" {
		return nil, errors.New("create lab: no directory given for the hosts' disks")
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, fmt.Errorf("create lab: %w", err)
	}
	c, err := machineRegistry.claim()
	if err != nil {
		return nil, fmt.Errorf("create lab: %w", err)
	}
	l := &Lab{dir: dir, subnet: cmp.Or(opts.Subnet, subnet), env: opts.Env, claim: c, calls: make(chan func()), done: make(chan struct{})}
	if err := l.startThread(); err != nil {
		return nil, errors.Join(fmt.Errorf("create lab: %w", err), c.release())
	}
	if err := l.RunInSwitch(l.setUpSwitch); err != nil {
		return nil, errors.Join(fmt.Errorf("create lab: %w", err), l.Close())
	}
	return l, nil
}

// startThread starts the lab's thread in new network and mount namespaces. Its mounts are visible only to the hosts started from it.
func (l *Lab) startThread() error {
	started := make(chan error, 1)
	GoOnDedicatedThread(func() {
		err := l.enterSwitch()
		started <- err
		if err != nil {
			return
		}
		for {
			select {
			case f := <-l.calls:
				f()
			case <-l.done:
				return
			}
		}
	})
	return <-started
}

func (l *Lab) enterSwitch() error {
	if err := unix.Unshare(unix.CLONE_NEWNET | unix.CLONE_NEWNS); err != nil {
		return fmt.Errorf("create the switch's namespaces (a container must be privileged): %w", err)
	}
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return fmt.Errorf("make mounts private: %w", err)
	}
	l.switchPath = fmt.Sprintf("/proc/%d/task/%d/ns/net", os.Getpid(), unix.Gettid())
	return nil
}

// GoOnDedicatedThread runs f in a goroutine whose OS thread exits with it. It avoids the main thread, which cannot exit and whose
// namespaces /proc/self shows.
func GoOnDedicatedThread(f func()) {
	go func() {
		runtime.LockOSThread()
		if unix.Gettid() != os.Getpid() {
			f()
			return
		}
		moved := make(chan struct{})
		go func() { // gets another thread, since the main thread is locked
			runtime.LockOSThread()
			close(moved)
			f()
		}()
		<-moved
		runtime.UnlockOSThread()
	}()
}

// SwitchPath returns the path of the switch's network namespace.
func (l *Lab) SwitchPath() string { return l.switchPath }

// RunInSwitch runs f on the lab's thread.
func (l *Lab) RunInSwitch(f func() error) error {
	result := make(chan error, 1)
	select {
	case l.calls <- func() { result <- f() }:
		return <-result
	case <-l.done:
		return errClosed
	}
}

// Close kills all hosts, and releases all resources except the hosts' disks. It is idempotent.
// The caller must close connections from Dial, which keep their namespace in memory.
func (l *Lab) Close() error {
	l.mu.Lock()
	if l.closed {
		l.mu.Unlock()
		return nil
	}
	l.closed = true
	hosts := slices.Clone(l.hosts)
	l.mu.Unlock()

	var errs []error
	for _, h := range hosts {
		errs = append(errs, h.PowerOff())
	}
	close(l.done)
	errs = append(errs, l.claim.release())
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("close lab: %w", err)
	}
	return nil
}

var hostNamePattern = regexp.MustCompile(`^[a-z][a-z0-9-]{0,11}[a-z0-9]$`)

// AddHost makes a host and powers it on. The name becomes its host name; it is
// 2 to 13 lower-case letters, digits and hyphens. A lab holds 16 hosts.
// After an error the name can be used again. prepare, if not nil, may mount disks below Host.Dir before the first boot.
func (l *Lab) AddHost(ctx context.Context, name string, prepare func(*Host) error) (*Host, error) {
	if !hostNamePattern.MatchString(name) || name == Clients {
		return nil, fmt.Errorf("add host %q: use 2 to 13 lower-case letters, digits and hyphens, and not %q", name, Clients)
	}
	h, err := l.reserve(name)
	if err != nil {
		return nil, fmt.Errorf("add host %s: %w", name, err)
	}
	if err := l.bringUp(ctx, h, prepare); err != nil {
		l.mu.Lock()
		l.hosts = slices.DeleteFunc(l.hosts, func(o *Host) bool { return o == h })
		l.mu.Unlock()
		return nil, fmt.Errorf("add host %s: %w", name, err)
	}
	return h, nil
}

// reserve takes the name and the lowest free address.
func (l *Lab) reserve(name string) (*Host, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return nil, errClosed
	}
	used := map[int]bool{}
	for _, h := range l.hosts {
		if h.name == name {
			return nil, errors.New("the name is taken")
		}
		used[h.index] = true
	}
	for i := range maxHosts {
		if !used[i] {
			h := &Host{lab: l, name: name, index: i, bridge: Bridge, dir: filepath.Join(l.dir, name)}
			l.hosts = append(l.hosts, h)
			return h, nil
		}
	}
	return nil, fmt.Errorf("the lab is full: it holds %d hosts", maxHosts)
}

func (l *Lab) bringUp(ctx context.Context, h *Host, prepare func(*Host) error) error {
	for _, m := range hostMounts {
		if err := os.MkdirAll(filepath.Join(h.dir, m.disk), 0o755); err != nil {
			return err
		}
	}
	if prepare != nil {
		if err := prepare(h); err != nil {
			return err
		}
	}
	if err := l.writeHostsFile(); err != nil {
		return err
	}
	return h.PowerOn(ctx)
}

// writeHostsFile writes the hosts' /etc/hosts. It writes in place because the file is bind-mounted, so hosts would not see a rename.
func (l *Lab) writeHostsFile() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	var b strings.Builder
	fmt.Fprintf(&b, "127.0.0.1 localhost\n::1 localhost\n%s %s\n", addrOf(l.subnet, clientHost), Clients)
	for _, h := range l.hosts {
		fmt.Fprintf(&b, "%s %s\n", h.Addr(), h.name)
	}
	if err := os.WriteFile(filepath.Join(l.dir, hostsFile), []byte(b.String()), 0o644); err != nil {
		return fmt.Errorf("write hosts file: %w", err)
	}
	return nil
}

// Host returns the host with that name, or nil.
func (l *Lab) Host(name string) *Host {
	for _, h := range l.Hosts() {
		if h.name == name {
			return h
		}
	}
	return nil
}

// Hosts returns the hosts in the order in which they were added.
func (l *Lab) Hosts() []*Host {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.hosts)
}

// Dial connects from the switch, like an application host, and can serve as pgx's DialFunc. addr is ADDRESS:PORT or HOST:PORT
// with the name of a lab host; network is TCP or UDP.
func (l *Lab) Dial(ctx context.Context, network, addr string) (net.Conn, error) {
	return l.DialWith(ctx, &net.Dialer{}, network, addr)
}

// DialWith is like Dial, with the timeout and the socket options of d.
func (l *Lab) DialWith(ctx context.Context, d *net.Dialer, network, addr string) (net.Conn, error) {
	return l.DialFrom(ctx, d, l.switchPath, network, addr)
}
