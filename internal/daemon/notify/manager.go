// Package notify sends changes of the cluster's health to chat, webhook, e-mail and ping targets.
//
// Every data node tracks the conditions, and one of each connected group sends. Sending needs no quorum and never blocks another
// component. A target's address and password appear in no error, log or response.
package notify

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/internal/base/schedule"
	"pgha/internal/node"
	"pgha/internal/ops"
)

const (
	// rebootTime is how long the last report of an unreachable node still indicates planned work.
	rebootTime = 15 * time.Minute
	// exchangeRetry paces the exchange with a data node that answers but has not taken the history, such as an older version.
	exchangeRetry = time.Minute
)

// exchangeTask merges two nodes' histories. Its timeout is short, because messages wait for it.
var exchangeTask = node.Task[history, history]{Name: "notify-exchange", Timeout: time.Second}

// Manager is the notification component of a data node.
type Manager struct {
	n *node.Node
	// status returns false while this node is out of service.
	status   func(context.Context) (api.Status, bool)
	stored   ops.SealedState[targetList]
	started  time.Time
	changed  chan struct{}
	loaded   sync.Once
	attempts sync.WaitGroup
	saveMu   sync.Mutex // orders writes of the state file

	// Only sendJob uses these.
	problems           map[string]problem
	drillFrom, drillTo time.Time
	reachable          []string  // data nodes, in the last round
	exchangeAt         time.Time // of the next retry; zero if none is needed

	mu               sync.Mutex // never held during a write or a request
	config           targetList
	state            localState
	emergencies      []emergency
	readErr, saveErr error
}

// New returns a node's Manager. status must be cheap, as it is called every few seconds while a target exists.
func New(n *node.Node, status func(context.Context) (api.Status, bool)) *Manager {
	return &Manager{
		n: n, status: status, stored: ops.NewSealedState[targetList](n, Key, "the notification targets"), started: time.Now(),
		changed: make(chan struct{}, 1), state: localState{Sent: history{}},
	}
}

// sendJob sends notifications while a target exists. On its ticks the node builds a report for its peers anyway.
func (m *Manager) sendJob() schedule.Job {
	return schedule.Job{
		Name: "send notifications", While: m.hasTargets, Every: node.ReportInterval.Idle(), WaitFirst: true,
		Sooner: func() time.Duration { return m.n.Pacer.Interval(node.ReportInterval) },
		Run: func(ctx context.Context) error {
			if s, ok := m.status(ctx); ok && ctx.Err() == nil {
				m.runRound(ctx, m.observe(ctx, s, m.targets().Enabled))
			}
			return nil
		},
		Stop: func() { m.attempts.Wait() },
	}
}

func (m *Manager) hasTargets() bool { return len(m.targets().Targets) > 0 }

// saveChanges writes the state file after each change, until ctx is done.
func (m *Manager) saveChanges(ctx context.Context) error {
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-m.changed:
			m.save()
		}
	}
}

func (m *Manager) runRound(ctx context.Context, o observation) {
	m.problems = track(m.problems, o)
	reachable := slices.DeleteFunc(m.n.DataNodes(), func(name string) bool {
		return o.status.Conditions.On(name).Has(api.CodeMemberUnreachable)
	})
	hasReturned := slices.ContainsFunc(reachable, func(name string) bool { return !slices.Contains(m.reachable, name) })
	m.reachable = reachable
	isRetryDue := !m.exchangeAt.IsZero() && time.Now().After(m.exchangeAt)
	// A failover to this node is sent without waiting for the lost primary to answer.
	canWait := func(n api.Notification) bool { return n.Failover == nil || n.Failover.To != n.Node }
	if hasReturned || isRetryDue || slices.ContainsFunc(decideMessages(m.mergeHistory(nil), m.problems, o).messages, canWait) {
		m.exchange(ctx) // another node may have sent the messages already
	}
	m.mu.Lock()
	d := decideMessages(m.state.Sent, m.problems, o)
	m.state.Sent = d.sent
	m.dispatch(ctx, d, o)
	m.mu.Unlock()
	if len(d.messages) > 0 {
		m.save()
		m.exchange(ctx)
	}
}

func (m *Manager) exchange(ctx context.Context) {
	m.exchangeAt = time.Time{}
	own := m.mergeHistory(nil)
	if node.RequireOneVersion(m.n.World().Members) != nil {
		own = own.forOlderNodes()
	}
	for name, r := range exchangeTask.RunOnAll(ctx, m.n, own) {
		if r.Err == nil {
			m.mergeHistory(r.Value)
		} else if slices.Contains(m.reachable, name) {
			m.exchangeAt = time.Now().Add(exchangeRetry)
		}
	}
}

// mergeHistory adds another node's records and returns a copy of the result.
func (m *Manager) mergeHistory(other history) history {
	m.mu.Lock()
	defer m.mu.Unlock()
	before := maps.Clone(m.state.Sent)
	m.state.Sent.merge(other)
	m.state.Sent.prune(time.Now())
	if !maps.Equal(before, m.state.Sent) {
		m.requestSave()
	}
	return maps.Clone(m.state.Sent)
}

func (m *Manager) requestSave() {
	select {
	case m.changed <- struct{}{}:
	default:
	}
}

// observe adds the planned work to a status.
func (m *Manager) observe(ctx context.Context, s api.Status, enabled time.Time) observation {
	lock := m.readLock(ctx)
	if lock.Kind == string(api.OpDrill) {
		m.drillFrom, m.drillTo = lock.Since, s.At.Add(node.ReportInterval.Active())
	}
	o := observation{
		status: s, enabled: enabled, drillFrom: m.drillFrom, drillTo: m.drillTo, emergencies: m.recentEmergencies(),
		started: m.started, drillFault: m.n.HasDrillFault(),
		clusterWork: mayStopNodes(lock.Kind) || s.Conditions.Has(api.CodeRollingMaintenance),
	}
	for _, member := range s.Members {
		last := m.n.Peers.LastReport(member.Name)
		if s.At.Sub(last.At) > rebootTime {
			last = api.Report{}
		}
		o.clusterWork = o.clusterWork || last.Conditions.Has(api.CodeRollingMaintenance)
		if member.Maintenance != nil || member.HostEvent != nil || last.HostEvent != nil {
			o.nodeWork = append(o.nodeWork, member.Name)
		}
		if member.Name == s.SeenBy {
			last.Started = m.started
		}
		if !member.Reachable || s.At.Sub(last.Started) < problemDelay {
			o.unsettled = append(o.unsettled, member.Name)
		}
	}
	return o
}

// mayStopNodes is false for the operations that can hold the lock for hours while all nodes run.
func mayStopNodes(operation string) bool {
	return operation != "" && !strings.HasPrefix(operation, "collation-") && !strings.HasPrefix(operation, "import")
}

// readLock returns the holder of the cluster lock from the local etcd member. An unreadable lock counts as free.
func (m *Manager) readLock(ctx context.Context) (lock ops.LockInfo) {
	c, err := m.n.Etcd()
	if err != nil {
		return lock
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if r, err := c.Get(ctx, ops.LockKey(m.n), clientv3.WithSerializable()); err == nil && len(r.Kvs) > 0 {
		_ = json.Unmarshal(r.Kvs[0].Value, &lock)
	}
	return lock
}
