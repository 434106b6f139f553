package daemon

import (
	"context"
	"errors"
	"fmt"
	"time"

	"pgha/api"
	"pgha/internal/daemon/floating"
	"pgha/internal/ops/upgrade"
	"pgha/internal/pg/postgres"
	"pgha/systemd"
)

// reexecWatchdogTimeout is systemd's watchdog timeout during a re-exec. A version that hangs at startup is then killed, and the
// installed version started.
const reexecWatchdogTimeout = 30 * time.Second

// upgradeHost returns the dependencies of upgrades of the pgha binary.
func (n *Daemon) upgradeHost() upgrade.Host {
	return upgrade.Host{
		Foreground: n.opts.Foreground, Holds: &n.holds,
		Programs: n.programs, Watcher: func() *postgres.Watcher { return n.watcher },
		Gate: func(ctx context.Context) *api.GateReport {
			if n.keeper == nil {
				return nil
			}
			return n.keeper.Report(ctx)
		},
		LastReconcile: func() time.Time {
			n.mu.Lock()
			defer n.mu.Unlock()
			return n.lastReconcile
		},
		HostProblems: func() []string {
			keys := append([]string{"other firewall", "source address"}, floating.HostProblems...)
			if n.databases != nil {
				keys = append(keys, n.databases.DependencyProblemKeys()...)
			}
			return keys
		},
		ExtendLeaseForRestart: func() error { return n.keeper.ExtendLeaseForRestart() }, RequestReexec: n.reexec,
	}
}

// reexec asks the daemon to stop, leave its children running, and exec another binary. It returns at once, which gives a request
// handler a moment to reply.
func (n *Daemon) reexec(next *upgrade.Reexec) {
	if n.keeper != nil {
		next.AsReplica = n.keeper.IsReplicaMode
	}
	// The watchdog is not pinged during the re-exec.
	n.setWatchdogTimeout(reexecWatchdogTimeout)
	n.cancelRun(next)
}

// setWatchdogTimeout sets systemd's watchdog timeout, if the watchdog is enabled.
func (n *Daemon) setWatchdogTimeout(d time.Duration) {
	if systemd.WatchdogInterval() <= 0 {
		return
	}
	if err := systemd.Notify(fmt.Sprintf("WATCHDOG_USEC=%d\nWATCHDOG=1", d.Microseconds())); err != nil {
		n.Log.Warn("cannot notify systemd", "err", err)
	}
}

// stopForReexec stops the node's components before an exec. Errors are only logged: the next binary recovers as it would after a crash.
func (n *Daemon) stopForReexec(next *upgrade.Reexec) error {
	n.Event(api.EventRestart, n.Config.Name, api.ActorPgha,
		"the daemon restarts in place; Patroni, PostgreSQL and HAProxy keep running")
	if err := errors.Join(n.keeper.ExtendLeaseForRestart(), n.programs.Detach(), n.heartbeat.Detach(), n.FlushEvents()); err != nil {
		n.Log.Error("cannot prepare for the next binary", "err", err)
	}
	if s := n.etcd.Load(); s != nil {
		n.setEtcd(nil)
		s.Stop()
	}
	n.Log.Info("executing another binary in this process", "path", next.Path)
	return next
}
