package major

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/node/programs"
	"pgha/internal/ops"
	"pgha/internal/pg/patroni"
)

// Host provides the daemon functions that an upgrade needs. They are called only on data nodes.
type Host struct {
	ops.LocalPostgres
	Holds *programs.Holds
	// OwnsGate reports whether clients write to this node.
	OwnsGate func() bool
	// UpgradeRepo makes the backup repository accept the running database's WAL.
	UpgradeRepo func(context.Context) error
	// SuspectCollations lists the collations whose indexes may be corrupt, with remedies.
	SuspectCollations func(context.Context) ([]string, error)
	// AllowLongPass permits a slow reconcile pass until end is called.
	AllowLongPass func() (end func())
	// Restart restarts this daemon asynchronously. Its managed processes keep running.
	Restart func()
}

// Upgrader is the node component that changes PostgreSQL's major version.
type Upgrader struct {
	// analyzeErr is vacuumdb's last failure, and analyzeRetry the time of its next run. linkMu guards both.
	analyzeErr   error
	analyzeRetry time.Time

	n     *node.Node
	host  Host
	state *ops.StoredState[upgradeState]

	// pendingReplies counts local operations that have not sent their result. The daemon must not restart until it is zero.
	pendingReplies atomic.Int32

	inPostUpgrade atomic.Bool
	downtime      ops.Downtime
	linkMu        sync.Mutex // held while writing the new version's files

	mu              sync.Mutex
	reconciledPhase phase  // applied by the last complete pass
	repoSystemID    string // the system that this daemon prepared the repository for
}

// New returns a node's Upgrader.
func New(n *node.Node, host Host) *Upgrader {
	m := &Upgrader{n: n, host: host, state: ops.NewStoredState[upgradeState](n, ops.KeyMajor, "the upgrade")}
	m.downtime = ops.Downtime{Postgres: host.LocalPostgres, Holds: host.Holds, Reason: m.holdReason}
	return m
}

// Operations returns the major upgrade operation.
func (m *Upgrader) Operations() []ops.Spec {
	return []ops.Spec{
		ops.Implement(api.OpUpgradeMajor, ops.Lock|ops.DataNode|ops.ReplicaOutage, m.plan, m.run),
	}
}

// Node tasks for a major upgrade.
var (
	// FactsTask reports the node's installation and the target version's requirements.
	FactsTask = node.Task[Request, Facts]{Name: "look-at-major", Timeout: time.Minute, Urgent: true}
	// InstallTask installs the target version next to the running version.
	InstallTask = node.Task[Request, node.None]{Name: "install-major", Timeout: 30 * time.Minute, Urgent: true}
	// RehearseTask rehearses the upgrade on the primary's host without an outage.
	RehearseTask = node.Task[Request, RehearsalResult]{Name: "rehearse-major", Timeout: 30 * time.Minute, Urgent: true}
	// WaitPreparedTask returns when the node has applied the preparation phase.
	WaitPreparedTask = node.Task[node.None, node.None]{Name: "ready-for-major", Timeout: time.Minute, Urgent: true}
	// HaltTask stops PostgreSQL and returns its last checkpoint.
	HaltTask = node.Task[node.None, HaltResult]{Name: "halt-for-major", Timeout: ops.HaltTimeout + time.Minute, Urgent: true}
	// LinkTask runs pg_upgrade --link.
	LinkTask = node.Task[node.None, LinkResult]{Name: "link-major", Timeout: time.Hour, Urgent: true}
	// RemoveOldTask deletes the old version's data and packages.
	RemoveOldTask = node.Task[Request, node.None]{Name: "forget-major", Timeout: 30 * time.Minute, Urgent: true}
)

// Request names the source and target versions for a task.
type Request struct {
	From int `json:"from"`
	To   int `json:"to"`
	// CheckOnly makes a rehearsal delete all its files.
	CheckOnly bool `json:"try,omitempty"`
}

// Serve registers this node's upgrade task handlers.
func (m *Upgrader) Serve() {
	FactsTask.Register(m.n, m.gatherFacts)
	InstallTask.Register(m.n, m.install)
	RehearseTask.Register(m.n, m.rehearse)
	WaitPreparedTask.Register(m.n, m.waitPrepared)
	HaltTask.Register(m.n, m.halt)
	LinkTask.Register(m.n, m.link)
	RemoveOldTask.Register(m.n, m.removeOldVersion)
}

// RunPhaseLoop advances the phases that need no operator, while this node owns the gate.
func (m *Upgrader) RunPhaseLoop(ctx context.Context) error {
	for node.WaitTick(ctx, time.Second) {
		state := m.state.Cached()
		if state == nil || state.Phase == "" || state.Phase == phaseAborted || state.canAbort() || !m.host.OwnsGate() {
			m.n.ProblemContext(ctx, api.CodeMajorUpgradeStep, nil) // finished, or handled by another node
			m.n.ProblemContext(ctx, api.CodeMajorUpgradeAnalyze, nil)
			continue
		}
		err := m.advancePhase(ctx)
		if errors.Is(err, cluster.ErrConflict) {
			err = nil // retried in the next iteration
		}
		m.n.ProblemContext(ctx, api.CodeMajorUpgradeStep, err)
		if (state.Phase == phaseCopy || state.Phase == phaseAwaitFinish) && m.inPostUpgrade.CompareAndSwap(false, true) {
			go func() {
				defer m.inPostUpgrade.Store(false)
				m.n.ProblemContext(ctx, api.CodeMajorUpgradeAnalyze, m.runPostUpgrade(ctx))
			}()
		}
	}
	return nil
}

func (m *Upgrader) advancePhase(ctx context.Context) error {
	state, rev, err := m.state.Fetch(ctx)
	if err != nil {
		return nil // retried later
	}
	s := m.observeTopology(ctx)
	if next := decideNextPhase(state, s); next != "" { // a second copy matters more than the repository
		if state.Phase = next; next == phaseCopy {
			state.Served = time.Now().UTC()
		}
		return m.saveState(ctx, state, rev, nil)
	}
	if err := errors.Join(m.upgradeRepo(ctx), m.adaptSettings(ctx, state)); err != nil {
		return err
	}
	if state.Phase == phaseRollbackFollow && s.replicasReady {
		if err := m.pruneUnknownSettings(ctx, state); err != nil {
			return err
		}
		state = upgradeState{Changed: state.Changed} // the rollback is complete
		return m.saveState(ctx, state, rev, nil)
	}
	return nil
}

// upgradeRepo lets backups continue after a version change, once per system identifier.
func (m *Upgrader) upgradeRepo(ctx context.Context) error {
	id := patroni.SystemID(m.n.Config.Postgres.DataDir)
	m.mu.Lock()
	done := id == "" || m.repoSystemID == id
	m.mu.Unlock()
	if done {
		return nil
	}
	if err := m.host.UpgradeRepo(ctx); err != nil {
		return err
	}
	m.mu.Lock()
	m.repoSystemID = id
	m.mu.Unlock()
	return nil
}

func (m *Upgrader) observeTopology(ctx context.Context) (s topology) {
	l, err := m.n.Leadership(ctx)
	if err != nil {
		return s
	}
	s.primary = l.Serving()
	st := m.n.Status(ctx)
	replicas, following, sync := 0, 0, 0
	for _, member := range st.Members {
		if member.Role != "data" || member.Name == s.primary {
			continue
		}
		replicas++
		if member.Reachable && member.Postgres == api.Replica && member.LagBytes >= 0 && member.SystemID == l.View.SystemID {
			following++
		}
		if member.Sync {
			sync++
		}
	}
	s.replicasReady = following == replicas && (sync > 0 || !l.View.Synchronous() || replicas == 0)
	return s
}
