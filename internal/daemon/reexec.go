package daemon

import (
	"context"
	"errors"
	"fmt"
	"time"

	"pgha/api"
	"pgha/internal/daemon/databases"
	"pgha/internal/daemon/floating"
	"pgha/internal/daemon/hostfirewall"
	"pgha/internal/daemon/startcheck"
	"pgha/internal/ops/upgrade"
	"pgha/systemd"
)

// reexecWatchdogTimeout is systemd's watchdog timeout during a re-exec. A version that hangs at startup is then killed, and the
// installed version started.
const reexecWatchdogTimeout = 30 * time.Second

// upgradeDeps returns the dependencies of upgrades of the pgha binary.
func (d *Daemon) upgradeDeps() upgrade.Deps {
	return upgrade.Deps{
		Foreground: d.opts.Foreground, Holds: &d.holds,
		Programs: d.programs, Watcher: d.watcher,
		Gate: func(ctx context.Context) *api.GateReport {
			if !d.keeper.IsInstalled() {
				return nil
			}
			return d.keeper.Report(ctx)
		},
		LastReconcile: func() time.Time {
			d.mu.Lock()
			defer d.mu.Unlock()
			return d.lastReconcile
		},
		HostProblems: func() []string {
			keys := []string{"other firewall", "source address", hostfirewall.NetworkProblem, subjectCause, api.CodePrimaryPath.Label()}
			keys = append(keys, floating.HostProblems...)
			keys = append(keys, databases.SlotProblems...)
			keys = append(keys, databases.LockoutProblem, api.CodeBackupReplica.Label())
			keys = append(keys, startcheck.HostProblems...)
			if d.databases != nil {
				keys = append(keys, d.databases.DependencyProblemKeys()...)
			}
			return keys
		},
		ExtendLeaseForRestart: d.keeper.ExtendLeaseForRestart, RequestReexec: d.reexec,
	}
}

// reexec asks the daemon to stop, leave its children running, and exec another binary. It returns at once, which gives a request
// handler a moment to reply.
func (d *Daemon) reexec(next *upgrade.Reexec) {
	// The watchdog is not pinged during the re-exec.
	d.setWatchdogTimeout(reexecWatchdogTimeout)
	d.cancelRun(next)
}

// passOnGateMode gives the gate's last mode to the next binary, if a re-exec has ended ctx. The gate must have stopped.
func (d *Daemon) passOnGateMode(ctx context.Context) {
	if next := (*upgrade.Reexec)(nil); errors.As(context.Cause(ctx), &next) {
		next.GateWasReplica = d.keeper.IsReplicaMode()
	}
}

// setWatchdogTimeout sets systemd's watchdog timeout, if the watchdog is enabled.
func (d *Daemon) setWatchdogTimeout(timeout time.Duration) {
	if systemd.WatchdogInterval() <= 0 {
		return
	}
	if err := systemd.Notify(fmt.Sprintf("WATCHDOG_USEC=%d\nWATCHDOG=1", timeout.Microseconds())); err != nil {
		d.Log.Warn("cannot notify systemd", "err", err)
	}
}

// stopForReexec stops the node's components before an exec. Errors are only logged: the next binary recovers as it would after a crash.
func (d *Daemon) stopForReexec(next *upgrade.Reexec) error {
	d.Event(api.EventRestart, d.Config.Name, api.ActorPgha,
		"the daemon restarts in place; Patroni, PostgreSQL and HAProxy keep running")
	if err := errors.Join(d.keeper.ExtendLeaseForRestart(), d.programs.Detach(), d.heartbeat.Detach(), d.FlushEvents()); err != nil {
		d.Log.Error("cannot prepare for the next binary", "err", err)
	}
	d.etcd.Stop()
	d.Log.Info("executing another binary in this process", "path", next.Path)
	return next
}
