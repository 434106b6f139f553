// Package testbed extends the demo's cluster (package demobed) for the tests and the benchmark: its hosts are those of package lab,
// which can fail in many ways, and it has more commands and kinds of clients.
package testbed

import (
	"context"
	"fmt"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"time"

	"pgha/internal/lab/demobed"
	"pgha/tests/kit/lab"
)

// The names that the tests share with the demo.
const (
	Memory          = demobed.Memory
	AppUser         = demobed.AppUser
	AppDatabase     = demobed.AppDatabase
	AppPassword     = demobed.AppPassword
	EtcdCrashNotice = demobed.EtcdCrashNotice
)

// Dialer is shared with the demo.
type Dialer = demobed.Dialer

// InitResult is shared with the demo.
type InitResult = demobed.InitResult

// Write is shared with the demo.
type Write = demobed.Write

// The functions that the tests share with the demo.
var (
	Acked         = demobed.Acked
	AppConfig     = demobed.AppConfig
	AppSetup      = demobed.AppSetup
	FormatMembers = demobed.FormatMembers
	LongestOutage = demobed.LongestOutage
	Permanent     = demobed.Permanent
	Until         = demobed.Until
)

// Bed builds and controls a cluster in a lab. It is safe for concurrent use.
type Bed struct {
	*demobed.Bed
	Lab *lab.Lab
	// BootstrapResult is the output of pgha init, set by Bootstrap.
	BootstrapResult InitResult
	// Settings are arguments for pgha config set. Init applies them before other nodes join, so only one server restarts.
	Settings []string

	wasHealthy atomic.Bool // the set-up is over
}

// New makes an empty lab below dir. bin is the pgha program to run.
func New(ctx context.Context, dir, bin string, opts ...func(*lab.Options)) (*Bed, error) {
	o := lab.Options{Dir: filepath.Join(dir, "hosts")}
	for _, set := range opts {
		set(&o)
	}
	l, err := lab.New(ctx, o)
	if err != nil {
		return nil, err
	}
	return &Bed{Bed: demobed.New(l.Lab, dir, bin), Lab: l}, nil
}

// Close closes the lab and kills all its processes.
func (b *Bed) Close() error { return b.Lab.Close() }

// Host returns the host called name, which must exist.
func (b *Bed) Host(name string) *lab.Host { return b.Lab.Host(name) }

// AddHosts makes hosts with disks of their own.
func (b *Bed) AddHosts(ctx context.Context, names ...string) error {
	for _, n := range names {
		if _, err := b.Lab.AddHost(ctx, n, lab.HostOptions{}); err != nil {
			return err
		}
	}
	return nil
}

// PowerOff cuts the power of the hosts together. They may be frozen.
func (b *Bed) PowerOff(names ...string) error {
	var hosts []*lab.Host
	for _, name := range names {
		hosts = append(hosts, b.Host(name))
	}
	if err := lab.PowerOff(hosts...); err != nil {
		return err
	}
	for _, name := range names {
		if err := b.Bed.PowerOff(name); err != nil { // waits for the daemon
			return err
		}
	}
	return nil
}

// PowerOn boots a host and starts its daemon.
func (b *Bed) PowerOn(ctx context.Context, host string) error {
	if err := b.Host(host).PowerOn(ctx); err != nil {
		return err
	}
	return b.Bed.PowerOn(ctx, host)
}

// Init makes host the first node with Settings, in the foreground, and waits until it accepts writes.
func (b *Bed) Init(ctx context.Context, host string, args ...string) (InitResult, error) {
	r, err := b.Bed.Init(ctx, host, args...)
	if err != nil || len(b.Settings) == 0 {
		return r, err
	}
	// Both commands may be refused while the new node is still starting.
	return r, Until(ctx, "the settings on "+host, func() error {
		if _, err := b.Pgha(ctx, host, append([]string{"config", "set", "--yes"}, b.Settings...)...); err != nil {
			return err
		}
		_, err := b.Pgha(ctx, host, "restart", "--yes", host)
		return err
	})
}

// Restore rebuilds a completely lost cluster with host as its first node, in the foreground, and waits until it accepts writes.
// key is the path of the recovery key file.
func (b *Bed) Restore(ctx context.Context, host, key string, args ...string) (InitResult, error) {
	var r InitResult
	all := append([]string{"init", "--no-service", "--yes", "--json", "--memory", Memory, "--name", host,
		"--address", b.Addr(host), "--restore-file", key}, args...)
	err := b.StartAndRead(ctx, host, &r, all...)
	return r, err
}

// UpResult is the output of pgha up --json.
type UpResult struct {
	ClusterID string `json:"cluster_id"`
	Node      string `json:"node"`
	Changed   bool   `json:"changed"`
}

// Up runs pgha up in the foreground with a file on host, and waits until host is a member.
func (b *Bed) Up(ctx context.Context, host, file string) (UpResult, error) {
	var r UpResult
	err := b.StartAndRead(ctx, host, &r, "up", "--file", file, "--no-service", "--yes", "--json", "--memory", Memory)
	return r, err
}

// Kill sends SIGKILL to the host's daemon and waits for it to exit. Its children keep running.
func (b *Bed) Kill(host string) error { return b.Signal(host, syscall.SIGKILL) }

// Signal sends a terminating signal to the host's daemon and waits for it to exit.
func (b *Bed) Signal(host string, sig syscall.Signal) error {
	cmd, done := b.Daemon(host)
	if cmd == nil {
		return fmt.Errorf("no pgha was started on %s", host)
	}
	if err := b.Host(host).Signal(cmd, sig); err != nil {
		return err
	}
	select {
	case <-done:
		return nil
	case <-time.After(3 * time.Minute):
		return fmt.Errorf("pgha on %s did not exit within three minutes of %v", host, sig)
	}
}

// WaitExit waits for the host's daemon to exit.
func (b *Bed) WaitExit(ctx context.Context, host string) error {
	cmd, done := b.Daemon(host)
	if cmd == nil {
		return fmt.Errorf("no pgha was started on %s", host)
	}
	select {
	case <-done:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("wait for pgha on %s to exit: %w", host, context.Cause(ctx))
	}
}

// Three creates a cluster of the data nodes n1 and n2 and a witness, and waits until it is healthy.
func (b *Bed) Three(ctx context.Context, initArgs ...string) error {
	if err := b.AddHosts(ctx, "n1", "n2", "witness"); err != nil {
		return err
	}
	if err := b.Bootstrap(ctx, initArgs...); err != nil {
		return err
	}
	_, err := b.WaitHealthy(ctx, "n1")
	return err
}

// Bootstrap forms a cluster from the existing hosts n1, n2 and witness.
func (b *Bed) Bootstrap(ctx context.Context, initArgs ...string) error {
	r, err := b.Init(ctx, "n1", initArgs...)
	if err != nil {
		return err
	}
	b.BootstrapResult = r
	if _, err := b.Join(ctx, "n2", r.Data.Token); err != nil {
		return err
	}
	_, err = b.Join(ctx, "witness", r.Witness.Token, "--witness")
	return err
}
