// Package updates installs security updates in the maintenance window and reboots the hosts, one node at a time.
//
//   - The primary drives the run. Each step is stored in etcd before it begins, so the next primary continues the run.
//   - A step begins only in a healthy cluster and holds the cluster lock. A primary never reboots, and keeps its server's files.
//   - A failed run blocks further runs until the operator acknowledges the failure.
package updates

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"pgha/api"
	"pgha/internal/base/apt"
	"pgha/internal/base/schedule"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/node/programs"
	"pgha/internal/ops"
	"pgha/internal/ops/backup"
	"pgha/internal/ops/restart"
	"pgha/internal/ops/switchover"
)

// KeyRun is the etcd key of the latest run, relative to the cluster prefix.
const KeyRun = "updates"

// Deps holds the parts of the daemon that a Manager uses.
type Deps struct {
	Foreground bool              // no service manager supervises the daemon
	Binary     string            // path of the installed pgha
	Programs   *programs.Manager // nil on a witness
	Backups    *backup.Manager
}

// Manager runs one node's part of rolling updates and reboots.
type Manager struct {
	n               *node.Node
	deps            Deps
	state           *ops.StoredState[api.UpdateRun]
	rebootRequested atomic.Pointer[time.Time]
	bootIDMu        sync.Mutex
	workSeen        time.Time // when advanceJob last waited for running work
}

// New returns a Manager. It starts no background work.
func New(n *node.Node, deps Deps) *Manager {
	return &Manager{n: n, deps: deps, state: ops.NewStoredState[api.UpdateRun](n, KeyRun, "the rolling maintenance")}
}

// LoadState reads the latest run into w.
func (m *Manager) LoadState(ctx context.Context, store *cluster.Reader, w *node.World) (err error) {
	w.UpdateRun, err = m.state.Read(ctx, store)
	return err
}

// advanceJob starts and advances runs while this node is the primary.
func (m *Manager) advanceJob(runner *ops.Runner) schedule.Job {
	return schedule.Job{
		Name: "run rolling maintenance", Long: true, While: m.hasWork, Every: node.ReconcileInterval.Idle(), WaitFirst: true,
		Sooner: func() time.Duration { return m.n.Pacer.Interval(node.ReconcileInterval) },
		Run: func(ctx context.Context) error {
			if err := m.advance(ctx, runner); err != nil && ctx.Err() == nil {
				m.n.Log.Warn("cannot advance the rolling maintenance", "err", err)
			}
			return nil // a backoff would use up the window
		},
	}
}

func (m *Manager) hasWork() bool {
	w := m.n.World()
	if !m.n.HoldsLeaderKey(w.View) {
		return false
	}
	return w.UpdateRun.IsRunning() || isDue(w.UpdateRun, w.Settings, m.now())
}

func (m *Manager) observe(ctx context.Context) observation {
	// The hosts answer first: the health must not date from before a reboot that a new boot ID proves.
	hosts := stateTask.RunOnAll(ctx, m.n, node.None{})
	o := observation{status: m.n.Status(ctx), settings: m.n.World().Settings, now: m.now(), hosts: map[string]hostState{}}
	for _, member := range o.status.Members {
		if h, ok := hosts[member.Name]; ok && h.Err == nil {
			o.hosts[member.Name] = h.Value
		}
	}
	if o.fault() != "" {
		return o
	}
	if err := m.checkIdle(ctx); err != nil {
		o.operation = err.Error()
	}
	o.operation = cmp.Or(o.operation, ops.DescribeLong(o.status.Operations))
	return o
}

// checkIdle fails if an operation holds the cluster lock, or if a switchover is not possible now.
func (m *Manager) checkIdle(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 3*ops.QuorumTimeout)
	defer cancel()
	if err := ops.CheckUnlocked(ctx, m.n); err != nil {
		return err
	}
	o, _, err := switchover.Observe(ctx, m.n)
	if err == nil {
		_, err = switchover.Decide(o, "")
	}
	return err
}

// advance takes the run's next step, if one is possible.
func (m *Manager) advance(ctx context.Context, runner *ops.Runner) error {
	run, rev, err := m.state.Fetch(ctx)
	if err != nil {
		return err
	}
	o := m.observe(ctx)
	if o.status.Leader != m.n.Config.Name {
		return nil
	}
	next, act := decideStep(run, o)
	if act == actionInstall { // only this step is worth a query of the primary
		o.pluginWarning, err = m.n.PluginUpdateWarning(ctx)
		if err != nil {
			return fmt.Errorf("check the plugins of logical slots: %w", err)
		}
		next, act = decideStep(run, o)
	}
	if act == actionWait || mayWaitForWork(run, next, act, o) && m.waitsForWork(ctx) {
		return nil
	}
	if act == actionStore {
		return m.store(ctx, next, rev)
	}
	spec := ops.Spec{Name: fmt.Sprintf("rolling maintenance: the %s step for %s", act, next.Nodes[0]), Needs: ops.Lock}
	spec.Run = func(lockCtx context.Context, _ *node.Node, op *ops.Run, _ json.RawMessage) (any, error) {
		if err := m.store(lockCtx, next, rev); err != nil { // fails if the run was canceled meanwhile
			return nil, err
		}
		installed, err := m.perform(lockCtx, op, next, act, o.keepsPostgres(next.Nodes[0]))
		stored := m.storeOutcome(ctx, next, act, installed, err)
		if apt.IsPrimaryInUse(err) { // the next step switches over
			return nil, stored
		}
		return nil, cmp.Or(stored, err)
	}
	// The runner logs a failure. If the lock is taken, the state stays the same and the next tick decides again.
	req := api.OperationRequest{ID: KeyRun, Actor: api.ActorPgha}
	runner.Do(ctx, spec, req, func(api.OperationLine) {})
	return nil
}

func (m *Manager) perform(
	ctx context.Context, op *ops.Run, r api.UpdateRun, act action, keepPostgres bool,
) (installed []string, err error) {
	member, err := m.n.Member(r.Nodes[0])
	if err != nil {
		return nil, err
	}
	switch act {
	case actionInstall:
		task := installTask
		if keepPostgres {
			task = installOthersTask
		}
		if installed, err = task.RunOn(ctx, m.n, member, node.None{}); len(installed) > 0 {
			m.n.Event(api.EventUpgrade, member.Name, r.By, "security updates installed: %s", strings.Join(installed, ", "))
		}
	case actionSwitchover:
		_, err = switchover.Execute(ctx, m.n, op, "")
	case actionRestart:
		err = restart.ApplyPending(ctx, m.n, op, member.Name)
	case actionReboot:
		m.shortenShutdown(ctx, op, member)
		_, err = rebootTask.RunOn(ctx, m.n, member, rebootRequest{BootID: r.BootID})
	}
	return installed, err
}

// shortenShutdown writes a node's dirty pages before its reboot, which systemd forces after 30 minutes.
func (m *Manager) shortenShutdown(ctx context.Context, op *ops.Run, member cluster.Member) {
	if member.Role != cluster.RoleData {
		return
	}
	if _, err := switchover.CheckpointTask.RunOn(ctx, m.n, member, node.None{}); err != nil {
		op.Report("%s: continuing without a checkpoint: %v", member.Name, err)
	}
}

// storeOutcome records an action's result, also if the run was canceled during the action.
func (m *Manager) storeOutcome(ctx context.Context, begun api.UpdateRun, act action, installed []string, failure error) error {
	r, rev, err := m.state.FetchWithRetry(ctx)
	if err != nil || !r.Started.Equal(begun.Started) {
		return err
	}
	if failure == nil && act != actionInstall {
		return nil
	}
	r = decideOutcome(r, begun.Nodes[0], act, failure)
	if len(installed) > 0 {
		if r.Installed == nil {
			r.Installed = map[string][]string{}
		}
		r.Installed[begun.Nodes[0]] = installed
	}
	return m.store(ctx, r, rev)
}

// store replaces the run if its key is still at rev, and records the new state as an event.
func (m *Manager) store(ctx context.Context, r api.UpdateRun, rev int64) error {
	r.Changed = m.now()
	if err := m.state.Put(ctx, r, rev, nil); err != nil {
		return err
	}
	if !r.Acknowledged {
		m.n.Event(api.EventOperation, "", r.By, "%s%s", r, api.Because(strings.Join(r.Reasons, "; ")))
	}
	m.n.Wake()
	return nil
}

// now returns the majority's time, so that one wrong clock neither opens nor uses up a window.
func (m *Manager) now() time.Time { return m.n.Clock().Correct(time.Now()).UTC() }
