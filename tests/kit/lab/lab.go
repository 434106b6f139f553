// Package lab adds faults, disks, a remote site and client processes to the simulated hosts of package netlab.
//
// Invariants:
//
//   - New kills the client processes that a dead lab has left in its switch.
//   - A host that is cut or isolated does not even answer ARP: packets are dropped silently, as in a cloud network.
//   - Partitions are bridge-family rules in the switch and never touch a host's own nftables ruleset.
//   - A disk fault acts only on an image that the lab has created for that host.
package lab

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"sync"
	"syscall"

	"pgha/internal/lab/netlab"
	"pgha/tests/kit/lab/clouddisk"
)

// Clients names the source of Lab.Dial and Lab.Command traffic, in Cut and Heal and in the hosts' /etc/hosts.
const Clients = netlab.Clients

var subnet6 = netip.MustParsePrefix("fd00:123::/64")

// MaybeInit must be called at the start of main or TestMain: see [netlab.RunIfInit].
func MaybeInit() {
	netlab.RunIfInit()
	clouddisk.RunIfServer()
}

// Subnet returns the network of all IPv4 labs.
func Subnet() netip.Prefix { return netlab.Subnet() }

// ClientAddr returns the source address of Lab.Dial and Lab.Command in an IPv4 lab.
func ClientAddr() netip.Addr { return Subnet().Addr().Next() }

// Options configures New.
type Options struct {
	Dir string       // holds the hosts' disks; created if missing, never removed
	Log *slog.Logger // nil: no log
	// IPv6 makes the hosts IPv6-only, except for loopback.
	IPv6 bool
	// OneProcessor runs Go programs with GOMAXPROCS=1, as on the smallest machines. This saves CPU time when many hosts share few cores.
	OneProcessor bool
	// RealDisks gives each host a file system of its own, which loses unsynced writes at PowerOff: see FileSystemEnv. In Dir,
	// HOST_disk links to it while the lab is open, and HOST_before_power_cut has the logs as they were at the last PowerOff or Close.
	RealDisks bool
	// CloudDisks implies RealDisks, and allows Host.LimitDisk. It needs /dev/fuse.
	CloudDisks bool
	// OwnClocks allows Host.SetClock and Host.SetTimeZone. A host's changes to /etc, outside /etc/pgha, then end at PowerOff.
	OwnClocks bool
}

// RealDisks sets Options.RealDisks.
func RealDisks(o *Options) { o.RealDisks = true }

// IPv6 sets Options.IPv6.
func IPv6(o *Options) { o.IPv6 = true }

// OneProcessor sets Options.OneProcessor.
func OneProcessor(o *Options) { o.OneProcessor = true }

// HostOptions configures AddHost.
type HostOptions struct {
	// TmpfsBytes, if not 0, makes /var/lib/pgha a tmpfs of that size instead of
	// a directory on disk. It outlives PowerOff, but not the lab.
	TmpfsBytes int64
	// Volumes are further disks, mounted below /var/lib/pgha. They outlive
	// PowerOff, but not the lab.
	Volumes []Volume
}

// Lab is a set of hosts on one switch. It is safe for concurrent use.
type Lab struct {
	*netlab.Lab
	dir      string
	log      *slog.Logger
	marker   string // environment entry that identifies a process's owner
	switchNS string // link target of /proc/PID/ns/net in the switch
	link     siteLink

	ownClocks  bool
	realDisks  bool
	cloudDisks bool
	fileSystem fileSystem

	mu       sync.Mutex
	hosts    []*Host
	cuts     map[pair]bool
	oneWay   map[pair]bool // keyed by {from, to}
	ports    map[uint16]bool
	isolated map[string]bool
	loss     uint32 // percent of the packets between hosts
	closed   bool
}

// New creates an empty lab and cleans up after labs whose owner died. It needs root, and a main function that calls MaybeInit.
func New(ctx context.Context, opts Options) (*Lab, error) {
	marker, err := ownerMarker()
	if err != nil {
		return nil, fmt.Errorf("create lab: %w", err)
	}
	if err := killOrphans(ctx); err != nil {
		return nil, fmt.Errorf("create lab: %w", err)
	}
	opts.RealDisks = opts.RealDisks || opts.CloudDisks
	kind, err := selectFileSystem(opts.RealDisks)
	if err != nil {
		return nil, fmt.Errorf("create lab: %w", err)
	}
	netOpts := netlab.Options{Dir: opts.Dir, Env: []string{marker}}
	if opts.OneProcessor {
		netOpts.Env = append(netOpts.Env, "GOMAXPROCS=1")
	}
	if opts.IPv6 {
		netOpts.Subnet = subnet6
	}
	l := &Lab{
		dir: opts.Dir, log: cmp.Or(opts.Log, slog.New(slog.DiscardHandler)).With("component", "lab"), marker: marker,
		cuts: map[pair]bool{}, oneWay: map[pair]bool{}, ports: map[uint16]bool{}, isolated: map[string]bool{},
		ownClocks: opts.OwnClocks, realDisks: opts.RealDisks, cloudDisks: opts.CloudDisks, fileSystem: kind,
	}
	l.Lab, err = netlab.New(netOpts)
	if err != nil {
		return nil, err
	}
	l.switchNS, err = os.Readlink(l.SwitchPath())
	if err == nil {
		err = l.RunInSwitch(l.applyCuts)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("create lab: %w", err), l.Lab.Close())
	}
	return l, nil
}

// Close kills all hosts and all processes in the switch, and releases all resources except the hosts' disks. It is idempotent.
// The caller must close connections from Dial, which keep their namespace in memory.
func (l *Lab) Close() error {
	l.mu.Lock()
	closed, taps := l.closed, l.link.taps
	l.closed = true
	l.mu.Unlock()
	if closed { // another namespace may have the switch's number by now
		return nil
	}
	errs := []error{PowerOff(l.Hosts()...), l.killClients()}
	for _, h := range l.Hosts() {
		errs = append(errs, h.closeDisks())
	}
	for _, tap := range taps {
		errs = append(errs, tap.Close())
	}
	return errors.Join(append(errs, l.Lab.Close())...)
}

// AddHost makes a host and powers it on. See [netlab.Lab.AddHost] for the name.
func (l *Lab) AddHost(ctx context.Context, name string, opts HostOptions) (*Host, error) {
	h := &Host{lab: l}
	_, err := l.Lab.AddHost(ctx, name, func(added *netlab.Host) error {
		h.Host = added
		if err := h.createClock(); err != nil {
			return err
		}
		return h.createDisks(opts)
	})
	if err != nil {
		return nil, errors.Join(err, h.removeDisks())
	}
	l.mu.Lock()
	l.hosts = append(l.hosts, h)
	l.mu.Unlock()
	return h, h.installClock(ctx)
}

// Host returns the host with that name, or nil.
func (l *Lab) Host(name string) *Host {
	for _, h := range l.Hosts() {
		if h.Name() == name {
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

// killClients kills the processes started with Command, and their descendants.
func (l *Lab) killClients() error {
	ctx, cancel := context.WithTimeout(context.Background(), killTimeout)
	defer cancel()
	return killAll(ctx, func(pid int) bool {
		ns, err := os.Readlink(fmt.Sprintf("/proc/%d/ns/net", pid))
		return err == nil && ns == l.switchNS
	})
}

// Command returns a command that runs with the machine's files and this
// process's environment, but in the switch's network: a client such as psql.
// It gets its own process group and is killed by Close.
func (l *Lab) Command(ctx context.Context, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "nsenter", append([]string{"--net=" + l.SwitchPath(), "--", name}, args...)...)
	cmd.Env = append(os.Environ(), l.marker)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.WaitDelay = netlab.WaitDelay
	return cmd
}
