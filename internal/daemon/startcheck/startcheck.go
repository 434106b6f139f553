// Package startcheck checks, while a node runs, what its next start and the next copy of its data need.
//
// Invariants:
//
//   - The rules are those of the start: [install.PrepareStart] for pgha, the launcher for Patroni, and PostgreSQL's own program for its
//     configuration.
//   - Only a known failure is an obstacle. A check that cannot run finds none.
//   - The conditions and the refusals of operations come from the same check.
package startcheck

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"time"

	"pgha/api"
	"pgha/internal/base/pgdata"
	"pgha/internal/base/poll"
	"pgha/internal/base/remedy"
	"pgha/internal/base/schedule"
	"pgha/internal/model/config"
	"pgha/internal/model/pki"
	"pgha/internal/node"
	"pgha/internal/node/install"
	"pgha/internal/node/programs"
	"pgha/internal/ops"
	"pgha/internal/ops/backup"
	"pgha/internal/pg/postgres"
)

const (
	checkInterval   = 15 * time.Second
	recheckInterval = 3 * time.Second // while there is an obstacle
	checkTimeout    = time.Minute
	// answerTimeout is below the timeout of [node.ObstaclesTask]. After it, the last result counts.
	answerTimeout = 4 * time.Second
	// confirmDelay outlasts a change of several files, such as a renewal of the certificates.
	confirmDelay = 300 * time.Millisecond

	subjectDaemon   = "next start of pgha"
	subjectPostgres = "next start of PostgreSQL"
	// correctFile is the remedy of a fault that has no command.
	correctFile = "correct that file"
)

// HostProblems are the labels of this package's conditions. An upgrade only reveals them.
var HostProblems = []string{subjectDaemon, subjectPostgres, api.CodeTimelineHistory.Label(), api.CodePatroniUnfit.Label()}

// Deps holds the dependencies that the daemon provides. A witness has only Holds.
type Deps struct {
	Holds    *programs.Holds
	Owners   install.Owners
	Programs *programs.Manager
	Watcher  *postgres.Watcher
	Postgres pgdata.Reader
	Backups  *backup.Manager
}

type checker struct {
	n              *node.Node
	deps           Deps
	busy           chan struct{} // full during a check
	last           atomic.Pointer[node.Obstacles]
	fetchesHistory atomic.Bool
}

// Feature declares the periodic check, and the task with which operations repeat it.
func Feature(n *node.Node, deps Deps) ops.Feature {
	c := &checker{n: n, deps: deps, busy: make(chan struct{}, 1)}
	c.last.Store(&node.Obstacles{})
	run := func(ctx context.Context) error {
		_, err := c.findObstacles(ctx, node.None{})
		return err
	}
	sooner := func() time.Duration {
		if len(n.ProblemsOf(api.CodeStartBlocked, api.CodeTimelineHistory, api.CodePatroniUnfit)) > 0 {
			return recheckInterval
		}
		return 0
	}
	return ops.Feature{
		Tasks: func() { node.ObstaclesTask.Register(n, c.findObstacles) },
		Jobs:  []schedule.Job{{Name: "check the next start", Every: checkInterval, Sooner: sooner, WaitFirst: true, Run: run}},
	}
}

// ReportRepairs records the repairs of [install.PrepareStart].
func ReportRepairs(n *node.Node, repaired []string) {
	if len(repaired) > 0 {
		text := strings.Join(repaired, "; ")
		n.Log.Warn("corrected the node's files", "found", text)
		n.Event(api.EventSecrets, n.Config.Name, api.ActorPgha, "%s: corrected", text)
	}
}

// findObstacles does not share a running check, which may have begun before the operator's last change.
func (c *checker) findObstacles(ctx context.Context, _ node.None) (node.Obstacles, error) {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	select {
	case c.busy <- struct{}{}:
		go func() { // a disk may hang
			defer cancel()
			found := c.check(context.WithoutCancel(ctx))
			c.last.Store(&found)
			<-c.busy
		}()
	case <-ctx.Done():
	}
	<-ctx.Done()
	found := *c.last.Load()
	if found.Copy == "" && c.fetchesHistory.Load() {
		found.Copy = "it is still looking for its deleted timeline history file: repeat the command"
	}
	return found, nil
}

// faults is the result of one inspection.
type faults struct{ daemon, key, mount, data, history, unreadable error }

func (c *checker) check(ctx context.Context) node.Obstacles {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	f := c.inspect(ctx)
	if errors.Join(f.daemon, f.data, f.history, f.unreadable) != nil && poll.Sleep(ctx, confirmDelay) {
		f = c.inspect(ctx)
	}
	c.record(api.Condition{Code: api.CodeStartBlocked, Subject: subjectDaemon, Remedy: correctFile}, f.daemon)
	c.record(api.Condition{Code: api.CodeStartBlocked, Subject: subjectPostgres, Remedy: correctFile}, f.data)
	c.record(api.Condition{Code: api.CodeTimelineHistory}, f.history)
	return node.Obstacles{
		Daemon: describe(f.daemon), Host: describe(f.key, f.mount), Data: describe(f.data), Copy: describe(f.history, f.unreadable),
		Patroni: strings.Join(c.n.ProblemsOf(api.CodePatroniUnfit), "; "),
	}
}

func (c *checker) inspect(ctx context.Context) (f faults) {
	// A node that leaves moves its files away. On a failed disk, nothing may keep the primary from leaving.
	if c.deps.Holds.StartsBlocked() || c.n.Conditions().Has(api.CodeDiskFailed) {
		return f
	}
	repaired, err := install.PrepareStart(c.n.Paths, c.deps.Owners)
	ReportRepairs(c.n, repaired)
	f.daemon = err
	if cause, command := remedy.Split(err); command == config.RejoinCommand && c.n.HoldsLease() {
		f.daemon = remedy.With(errors.New(cause+". It is the primary now, so switch over before that"), "pgha switchover")
	}
	if c.deps.Programs == nil {
		return f
	}
	if f.daemon != nil && c.n.PKI.Verify(c.n.State.ClusterID, c.n.State.Node, pki.RolePostgres) != nil {
		f.key = f.daemon
	}
	c.deps.Programs.CheckChangedPatroni(ctx)
	f.mount = c.deps.Programs.CheckMounted()
	if c.deps.Holds.IsDownExpected() {
		return f
	}
	dataDir := c.n.Config.Postgres.DataDir
	f.data = install.CheckDataOwner(dataDir, c.deps.Programs.DatabaseUser())
	// A server that has failed to start reports its own error.
	if p := c.deps.Watcher.Latest(); f.data == nil && (p.Kind == postgres.Primary || p.Kind == postgres.Recovery) {
		f.data = c.deps.Programs.CheckConfiguration(ctx)
		f.history = c.restoreHistory(ctx, p)
		f.unreadable = pgdata.UnreadableError(c.deps.Postgres.Unreadable(dataDir, c.n.Conditions().Has(api.CodeDataDirectory)))
	}
	return f
}

// record publishes a fault, with its command if it has one.
func (c *checker) record(condition api.Condition, fault error) {
	if fault != nil {
		cause, command := remedy.Split(fault)
		fault = remedy.With(errors.New(api.Printable(cause)), command)
	}
	c.n.RecordCondition(condition, fault)
}

// describe returns one printable line, or "". The user postgres controls a part of the text.
func describe(faults ...error) string {
	if err := install.JoinProblems(faults...); err != nil {
		return api.Printable(err.Error())
	}
	return ""
}
