package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"pgha/tests/kit/lab"
	"pgha/tests/kit/testbed"
)

// idleCluster selects all scenarios in ROWS.
const idleCluster = "idle"

// scenario is a fault that is injected into each system. It is a row of the page.
type scenario struct {
	name, title string
	// headline means that the README advertises the result. A regression beyond its goal then fails the benchmark.
	headline bool
	// goal is the limit for pgha's median gap; 0 means no noticeable gap.
	goal time.Duration
	// maxGap, if set, is the limit for every pgha run.
	maxGap time.Duration
	// noErrors and noFailover are additional goals.
	noErrors, noFailover bool
	// primaryUnreachable means that the primary's host is unreachable during the fault.
	primaryUnreachable bool
	// viaPrimaryOnly counts only clients that connect through the primary's host.
	viaPrimaryOnly bool
	// instant selects the instant profile.
	instant bool
	// alsoPackages means that the packages are measured too.
	alsoPackages bool
	// setup prepares the cluster for the fault.
	setup func(ctx context.Context, c *cluster, primary string) error
	// delay postpones the fault of one run.
	delay time.Duration
	// minDuration is the minimum length of the fault, which then lasts until clients can write again.
	minDuration time.Duration
	// inject causes the fault, usually on the primary.
	inject func(ctx context.Context, c *cluster, primary string) (undo func() error, err error)
}

// noticeableGap is the shortest gap that stands out from occasional connect and commit latency.
const noticeableGap = 200 * time.Millisecond

// The names of the scenarios that switchoverGoals compare.
const switchoverRow, recoveredSwitchoverRow = "switchover", "switchover-after-recovery"

var scenarios = []scenario{
	{
		name: switchoverRow, title: "planned switchover", headline: true,
		goal: 800 * time.Millisecond, noErrors: true, alsoPackages: true, inject: switchOver,
	},
	{
		name: recoveredSwitchoverRow, title: "first switchover to a node that joined after a recovery",
		goal: 800 * time.Millisecond, noErrors: true, setup: recoverAndRejoin, inject: switchOver,
	},
	{
		name: "postgres-killed", title: "PostgreSQL killed", headline: true, goal: 500 * time.Millisecond, alsoPackages: true,
		inject: func(_ context.Context, c *cluster, primary string) (func() error, error) {
			match, err := matchPostmaster(c.hosts().Host(primary))
			if err != nil {
				return nil, err
			}
			return nil, c.signal(primary, match, syscall.SIGKILL)
		},
	},
	{name: "patroni-hung", title: "Patroni hung (SIGSTOP)", goal: noticeableGap, noFailover: true, inject: hangPatroni},
	{
		name: "patroni-killed", title: "Patroni killed", goal: noticeableGap, noFailover: true, minDuration: 5 * time.Second,
		inject: func(_ context.Context, c *cluster, primary string) (func() error, error) {
			return nil, c.signal(primary, isPatroni, syscall.SIGKILL)
		},
	},
	{name: "power-off", title: "power-off of the primary's host", headline: true, goal: 3 * time.Second,
		maxGap: 6 * time.Second, primaryUnreachable: true, alsoPackages: true, inject: powerOff},
	{
		name: "power-off-instant", title: "power-off, instant profile", headline: true,
		goal: 1200 * time.Millisecond, maxGap: 1600 * time.Millisecond,
		primaryUnreachable: true, instant: true, inject: powerOff,
	},
	{name: "partition", title: "network partition of the primary", headline: true, goal: 3500 * time.Millisecond,
		primaryUnreachable: true, inject: isolatePrimary},
	{
		name: "partition-instant", title: "network partition, instant profile", headline: true,
		goal: 1200 * time.Millisecond, maxGap: 1600 * time.Millisecond,
		primaryUnreachable: true, instant: true, inject: isolatePrimary,
	},
	{
		name: "haproxy-killed", title: "HAProxy killed (clients of that node)", goal: time.Second,
		viaPrimaryOnly: true, minDuration: 3 * time.Second,
		inject: func(_ context.Context, c *cluster, primary string) (func() error, error) {
			return nil, c.signal(primary, func(p lab.Proc) bool { return p.Comm == "haproxy" }, syscall.SIGKILL)
		},
	},
	{
		name: "pgha-killed", title: "pgha killed on the primary's host", goal: noticeableGap, minDuration: 5 * time.Second,
		inject: func(ctx context.Context, c *cluster, primary string) (func() error, error) {
			return nil, c.killEtcd(ctx, primary)
		},
	},
	{
		name: "pgha-restarted", title: "pgha restarted on the primary's host",
		goal: noticeableGap, minDuration: 5 * time.Second,
		inject: func(ctx context.Context, c *cluster, primary string) (func() error, error) {
			return nil, c.system.(*pghaSystem).restart(ctx, primary)
		},
	},
	{
		name: "etcd-leader-killed", title: "etcd leader killed", goal: noticeableGap, minDuration: 5 * time.Second,
		setup: func(ctx context.Context, c *cluster, _ string) error { return c.moveEtcdLeader(ctx, witness) },
		inject: func(ctx context.Context, c *cluster, _ string) (func() error, error) {
			return nil, c.killEtcd(ctx, witness)
		},
	},
	{
		name: "witness-lost", title: "power-off of the witness", goal: noticeableGap, minDuration: 5 * time.Second,
		inject: func(ctx context.Context, c *cluster, _ string) (func() error, error) {
			return c.powerCycle(ctx, witness)
		},
	},
	{ // baseline of the machine and its load: a lower bound for all scenarios
		name: "nothing", title: "baseline", goal: noticeableGap, minDuration: 5 * time.Second,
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

// matchPostmaster matches the PostgreSQL process whose parent is not PostgreSQL.
func matchPostmaster(h *lab.Host) (func(lab.Proc) bool, error) {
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

// hangPatroni stops Patroni until the hang is detected or maxHangDuration has passed.
func hangPatroni(ctx context.Context, c *cluster, primary string) (func() error, error) {
	if err := c.signal(primary, isPatroni, syscall.SIGSTOP); err != nil {
		return nil, err
	}
	return func() error {
		_, err := c.hosts().Host(primary).SignalAll(isStopped, syscall.SIGCONT)
		return err
	}, c.awaitHangResolved(ctx, primary)
}

func switchOver(ctx context.Context, c *cluster, primary string) (func() error, error) {
	return nil, c.switchover(ctx, primary)
}

// recoverAndRejoin loses the replica and the witness, recovers the quorum on the primary, and joins both hosts as new nodes.
func recoverAndRejoin(ctx context.Context, c *cluster, primary string) error {
	s, lost := c.system.(*pghaSystem), []string{otherDataNode(primary), witness}
	if err := s.PowerOff(lost...); err != nil {
		return err
	}
	err := testbed.Until(ctx, "the recovery of the quorum", func() error {
		_, err := s.Pgha(ctx, primary, "recover", "quorum", "--yes", "--allow-data-loss")
		return err
	})
	if err != nil {
		return err
	}
	for _, host := range lost {
		if err := s.rejoin(ctx, primary, host); err != nil {
			return err
		}
	}
	_, err = c.awaitHealthy(ctx)
	return err
}

func powerOff(ctx context.Context, c *cluster, primary string) (func() error, error) {
	return c.powerCycle(ctx, primary)
}

func isolatePrimary(_ context.Context, c *cluster, primary string) (func() error, error) {
	return func() error { return c.hosts().Rejoin(primary) }, c.hosts().Isolate(primary)
}

// powerCycle powers off a host and returns a function that boots it again.
func (c *cluster) powerCycle(ctx context.Context, host string) (func() error, error) {
	h := c.hosts().Host(host)
	return func() error {
		if err := h.PowerOn(ctx); err != nil {
			return err
		}
		return c.boot(ctx, host)
	}, h.PowerOff()
}

// maxHangDuration exceeds Patroni's lease, so any failover has happened by then.
const maxHangDuration = 40 * time.Second

// awaitHangResolved waits up to maxHangDuration for the stopped process to be detected and killed.
func (c *cluster) awaitHangResolved(ctx context.Context, host string) error {
	errStillHung := errors.New("it hangs still")
	ctx, cancel := context.WithTimeoutCause(ctx, maxHangDuration, errStillHung)
	defer cancel()
	err := testbed.Until(ctx, "the end of what hangs", func() error {
		procs, err := c.hosts().Host(host).Processes()
		if err == nil && slices.ContainsFunc(procs, isStopped) {
			err = errStillHung
		}
		return err
	})
	if errors.Is(err, errStillHung) {
		return nil
	}
	return err
}
