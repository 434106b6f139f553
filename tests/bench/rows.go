package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"pgha/internal/lab"
	"pgha/internal/lab/testbed"
)

// row is a fault that both systems are put through.
type row struct {
	name, title string
	// goal is what pgha's median is to keep below; 0 is no gap that a client
	// would notice.
	goal time.Duration
	// most is what none of its runs is to be above, if anything.
	most time.Duration
	// noErrors and stays are part of the goal: that no client sees an error, and
	// that the primary stays where it is.
	noErrors, stays bool
	// away says that nobody reaches the primary's host while the fault lasts.
	away bool
	// through counts the clients alone that come by way of the primary's host.
	through bool
	// async has commits not wait for the replica.
	async bool
	// instant has the cluster run with that profile.
	instant bool
	// own is a row that only pgha has.
	own bool
	// before brings the cluster to where the fault is to find it.
	before func(ctx context.Context, c *cluster) error
	// lasts is how long the fault lasts at least. It ends when clients write again.
	lasts time.Duration
	// inject does it to the primary or to whom it says, and returns how to undo it.
	inject func(ctx context.Context, c *cluster, primary string) (undo func() error, err error)
}

// noticeable is a gap that a client may notice: below it, it is what a connection
// or a commit takes now and then.
const noticeable = 200 * time.Millisecond

var rows = []row{
	{
		name: "switchover", title: "planned switchover", goal: 800 * time.Millisecond, noErrors: true,
		inject: func(ctx context.Context, c *cluster, primary string) (func() error, error) {
			return nil, c.switchover(ctx, primary)
		},
	},
	{
		name: "switchover-busy", title: "the same with half of the processors busy", goal: 800 * time.Millisecond, noErrors: true, own: true,
		inject: func(ctx context.Context, c *cluster, primary string) (func() error, error) {
			stop, err := occupy(ctx, max(runtime.NumCPU()/2, 1))
			if err != nil {
				return nil, err
			}
			return stop, c.switchover(ctx, primary)
		},
	},
	{
		name: "postgres-killed", title: "PostgreSQL killed", goal: 500 * time.Millisecond,
		inject: func(_ context.Context, c *cluster, primary string) (func() error, error) {
			match, err := postmaster(c.hosts().Host(primary))
			if err != nil {
				return nil, err
			}
			return nil, c.signal(primary, match, syscall.SIGKILL)
		},
	},
	{name: "patroni-hung", title: "Patroni hung (SIGSTOP)", goal: noticeable, stays: true, inject: hang},
	{name: "patroni-hung-async", title: "the same with asynchronous replication", goal: noticeable, stays: true, async: true, inject: hang},
	{
		name: "patroni-killed", title: "Patroni killed", goal: noticeable, stays: true, lasts: 5 * time.Second,
		inject: func(_ context.Context, c *cluster, primary string) (func() error, error) {
			return nil, c.signal(primary, isPatroni, syscall.SIGKILL)
		},
	},
	{name: "power-off", title: "power-off of the primary's host", goal: 3 * time.Second, most: 6 * time.Second, away: true, inject: powerOff},
	{
		name: "power-off-instant", title: "the same with the profile instant", goal: 1200 * time.Millisecond, most: 1600 * time.Millisecond,
		away: true, instant: true, own: true, inject: powerOff,
	},
	{name: "partition", title: "the primary cut off from all", goal: 3500 * time.Millisecond, away: true, inject: cutOff},
	{
		name: "partition-instant", title: "cut off with the profile instant", goal: 1200 * time.Millisecond, most: 1600 * time.Millisecond,
		away: true, instant: true, own: true, inject: cutOff,
	},
	{
		name: "haproxy-killed", title: "HAProxy killed, seen through its node", goal: time.Second, through: true, lasts: 3 * time.Second,
		inject: func(_ context.Context, c *cluster, primary string) (func() error, error) {
			return nil, c.signal(primary, func(p lab.Proc) bool { return p.Comm == "haproxy" }, syscall.SIGKILL)
		},
	},
	{
		name: "pgha-killed", title: "pgha killed on the primary's host", goal: noticeable, own: true, lasts: 5 * time.Second,
		inject: func(ctx context.Context, c *cluster, primary string) (func() error, error) {
			return nil, c.killEtcd(ctx, primary)
		},
	},
	{
		name: "pgha-restarted", title: "pgha restarted on the primary's host", goal: noticeable, own: true, lasts: 5 * time.Second,
		inject: func(ctx context.Context, c *cluster, primary string) (func() error, error) {
			return nil, c.system.(*pghaSystem).restart(ctx, primary)
		},
	},
	{
		name: "etcd-leader-killed", title: "etcd's leader killed", goal: noticeable, lasts: 5 * time.Second,
		before: func(ctx context.Context, c *cluster) error { return c.leadEtcd(ctx, witness) },
		inject: func(ctx context.Context, c *cluster, _ string) (func() error, error) {
			return nil, c.killEtcd(ctx, witness)
		},
	},
	{
		name: "witness-lost", title: "power-off of the witness", goal: noticeable, lasts: 5 * time.Second,
		inject: func(ctx context.Context, c *cluster, _ string) (func() error, error) {
			return c.powerCycle(ctx, witness)
		},
	},
	{ // what the machine and its load cost without a fault: no row can be below it
		name: "nothing", title: "nothing, for comparison", goal: noticeable, lasts: 5 * time.Second,
		inject: func(context.Context, *cluster, string) (func() error, error) { return nil, nil },
	},
}

var (
	isPatroni = func(p lab.Proc) bool {
		return p.Comm != "postgres" && p.Comm != "sh" && strings.Contains(strings.Join(p.Cmdline, " "), "patroni.yml")
	}
	isStopped = func(p lab.Proc) bool { return p.State == 'T' }
)

func (c *cluster) signal(host string, match func(lab.Proc) bool, sig syscall.Signal) error {
	n, err := c.hosts().Host(host).SignalAll(match, sig)
	if err == nil && n == 0 {
		err = fmt.Errorf("no process of %s to send %v to", host, sig)
	}
	return err
}

// postmaster matches PostgreSQL's first process, whose parent is no other.
func postmaster(h *lab.Host) (func(lab.Proc) bool, error) {
	procs, err := h.Processes()
	if err != nil {
		return nil, err
	}
	servers := map[int]bool{}
	for _, p := range procs {
		if p.Comm == "postgres" {
			servers[p.PID] = true
		}
	}
	return func(p lab.Proc) bool { return servers[p.PID] && !servers[p.PPID] }, nil
}

// hang stops Patroni, until somebody has noticed or it cannot matter any more.
func hang(ctx context.Context, c *cluster, primary string) (func() error, error) {
	if err := c.signal(primary, isPatroni, syscall.SIGSTOP); err != nil {
		return nil, err
	}
	return func() error {
		_, err := c.hosts().Host(primary).SignalAll(isStopped, syscall.SIGCONT)
		return err
	}, c.unhung(ctx, primary)
}

// occupy keeps so many processors busy with work of others, until it is stopped.
func occupy(ctx context.Context, processors int) (stop func() error, err error) {
	var others []*exec.Cmd
	stop = func() error {
		var errs []error
		for _, other := range others {
			errs = append(errs, other.Process.Kill())
			_ = other.Wait() // it tells that it was killed
		}
		return errors.Join(errs...)
	}
	for range processors {
		other := exec.CommandContext(ctx, "sh", "-c", "while :; do :; done")
		if err := other.Start(); err != nil {
			return nil, errors.Join(fmt.Errorf("keep a processor busy: %w", err), stop())
		}
		others = append(others, other)
	}
	return stop, nil
}

func powerOff(ctx context.Context, c *cluster, primary string) (func() error, error) {
	return c.powerCycle(ctx, primary)
}

func cutOff(_ context.Context, c *cluster, primary string) (func() error, error) {
	return func() error { return c.hosts().Rejoin(primary) }, c.hosts().Isolate(primary)
}

// powerCycle takes a host's power, and gives it back when undone.
func (c *cluster) powerCycle(ctx context.Context, host string) (func() error, error) {
	h := c.hosts().Host(host)
	return func() error {
		if err := h.PowerOn(ctx); err != nil {
			return err
		}
		return c.boot(ctx, host)
	}, h.PowerOff()
}

// hungFor is longer than Patroni's lease: whoever takes over has done so.
const hungFor = 40 * time.Second

// unhung waits until a process that was stopped is gone, because somebody has
// found it to hang, or until it cannot matter any more.
func (c *cluster) unhung(ctx context.Context, host string) error {
	late := errors.New("it hangs still")
	ctx, cancel := context.WithTimeoutCause(ctx, hungFor, late)
	defer cancel()
	err := testbed.Until(ctx, "the end of what hangs", func() error {
		procs, err := c.hosts().Host(host).Processes()
		if err == nil && slices.ContainsFunc(procs, isStopped) {
			err = late
		}
		return err
	})
	if errors.Is(err, late) {
		return nil
	}
	return err
}
