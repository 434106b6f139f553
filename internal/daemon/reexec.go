package daemon

import (
	"context"
	"errors"
	"fmt"
	"time"

	"pgha/api"
	"pgha/internal/ops/upgrade"
	"pgha/internal/pg/postgres"
	"pgha/systemd"
)

// imageWatchdog is how long systemd waits for a sign of life while images
// change. A version that hangs at once is ended then, and the installed one
// started.
const imageWatchdog = 30 * time.Second

// upgradeHost is what this node does for a change of its program.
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
		LastRound: func() time.Time {
			n.mu.Lock()
			defer n.mu.Unlock()
			return n.lastTick
		},
		HostProblems: func() []string {
			parts := []string{"other firewall", "source address"}
			if n.databases != nil {
				parts = append(parts, n.databases.Lacking()...)
			}
			return parts
		},
		PromiseRestart: func() error { return n.keeper.PromiseRestart() }, GiveWay: n.reexec,
	}
}

// reexec has the daemon end, leaving its children running, and another program
// run in its process. It returns at once; whatever answers a request has a moment
// to do so.
func (n *Daemon) reexec(next *upgrade.Reexec) {
	if n.keeper != nil {
		next.AsReplica = n.keeper.AsReplica
	}
	// The watchdog is not fed while images change.
	n.notifyWatchdog(imageWatchdog)
	n.end(next)
}

// notifyWatchdog sets the time within which systemd expects a sign of life, where
// it does at all.
func (n *Daemon) notifyWatchdog(d time.Duration) {
	if systemd.WatchdogInterval() <= 0 {
		return
	}
	if err := systemd.Notify(fmt.Sprintf("WATCHDOG_USEC=%d\nWATCHDOG=1", d.Microseconds())); err != nil {
		n.Log.Warn("cannot tell systemd", "err", err)
	}
}

// giveWay ends the node's parts for a program that takes over in this process.
// Nothing keeps it from that: what goes wrong here, the next program finds as it
// would after a crash.
func (n *Daemon) giveWay(next *upgrade.Reexec) error {
	n.Event(api.EventRestart, n.Config.Name, api.ActorPgha, "pgha gives way to another program in its process; Patroni, PostgreSQL and HAProxy go on")
	if err := errors.Join(n.keeper.PromiseRestart(), n.programs.Detach(), n.contact.Detach(), n.SaveEvents()); err != nil {
		n.Log.Error("cannot prepare for the next program", "err", err)
	}
	if s := n.etcd.Load(); s != nil {
		n.setEtcd(nil)
		s.Stop()
	}
	n.Log.Info("running another program in this process", "path", next.Path)
	return next
}
