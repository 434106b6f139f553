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

// Host is what only the daemon of this node can say or do. All of it is asked for on data
// nodes alone.
type Host struct {
	ops.LocalPostgres
	Holds *programs.Holds
	// Owns says whether clients write to this node.
	Owns func() bool
	// Store has the backups' store take the WAL of the database that runs now.
	Store func(context.Context) error
	// Doubtful names the orders of text in which indexes may be wrong, with their remedies.
	Doubtful func(context.Context) ([]string, error)
	// Long says that a round of the daemon may take long from now on, until end is called.
	Long func() (end func())
	// Restart starts this daemon anew, and returns at once. What it runs goes on.
	Restart func()
}

// Majors is the part of a node that changes PostgreSQL's major version.
type Majors struct {
	// analyzeErr is vacuumdb's last failure, and analyzeRetry the time of its next run. linking guards both.
	analyzeErr   error
	analyzeRetry time.Time

	n      *node.Node
	host   Host
	course *ops.Course[course]

	// unanswered counts the operations here whose operator has not heard how they have ended:
	// until then the daemon must not start again.
	unanswered atomic.Int32

	tidying  atomic.Bool
	downtime ops.Downtime
	linking  sync.Mutex // held while files of another version are written

	mu       sync.Mutex
	followed phase  // what the last whole round of the daemon has followed
	stored   string // the system whose WAL the store takes, as far as this daemon has seen to it
}

// New makes the part of a node.
func New(n *node.Node, host Host) *Majors {
	m := &Majors{n: n, host: host, course: ops.NewCourse[course](n, ops.KeyMajor, "the upgrade")}
	m.downtime = ops.Downtime{Postgres: host.LocalPostgres, Holds: host.Holds, Reason: m.waits}
	return m
}

// Operations are all that can be asked for.
func (m *Majors) Operations() []ops.Spec {
	return []ops.Spec{
		ops.Implement(api.OpUpgradeMajor, ops.Lock|ops.DataNode|ops.ReplicaOutage, m.plan, m.run),
	}
}

// What a node does on its host.
var (
	// LookTask tells what the node has, and what the other version needs there.
	LookTask = node.Task[Wish, Facts]{Name: "look-at-major", Limit: time.Minute, Pressing: true}
	// InstallTask installs the other version beside the one that runs.
	InstallTask = node.Task[Wish, node.None]{Name: "install-major", Limit: 30 * time.Minute, Pressing: true}
	// RehearseTask tries all of it on the primary's host, while clients work.
	RehearseTask = node.Task[Wish, Rehearsed]{Name: "rehearse-major", Limit: 30 * time.Minute, Pressing: true}
	// ReadyTask returns when the node has done what the phase asks for.
	ReadyTask = node.Task[node.None, node.None]{Name: "ready-for-major", Limit: time.Minute, Pressing: true}
	// HaltTask stops PostgreSQL, and says at which checkpoint.
	HaltTask = node.Task[node.None, Halted]{Name: "halt-for-major", Limit: ops.HaltTimeout + time.Minute, Pressing: true}
	// LinkTask has the new version take the data over.
	LinkTask = node.Task[node.None, Linked]{Name: "link-major", Limit: time.Hour, Pressing: true}
	// ForgetTask removes the old version with its data.
	ForgetTask = node.Task[Wish, node.None]{Name: "forget-major", Limit: 30 * time.Minute, Pressing: true}
)

// Wish names two versions.
type Wish struct {
	From int `json:"from"`
	To   int `json:"to"`
	// Try leaves nothing behind.
	Try bool `json:"try,omitempty"`
}

// Serve has this node do all that for others.
func (m *Majors) Serve() {
	LookTask.Serve(m.n, m.look)
	InstallTask.Serve(m.n, m.install)
	RehearseTask.Serve(m.n, m.rehearse)
	ReadyTask.Serve(m.n, m.ready)
	HaltTask.Serve(m.n, m.halt)
	LinkTask.Serve(m.n, m.link)
	ForgetTask.Serve(m.n, m.forget)
}

// Carry takes the cluster through the phases that need no operator, on the node that serves.
func (m *Majors) Carry(ctx context.Context) error {
	for node.Each(ctx, time.Second) {
		c := m.course.Known()
		if c == nil || c.Phase == "" || c.Phase == phaseGaveUp || c.takesBack() || !m.host.Owns() {
			m.n.PartProblem(ctx, api.CodeMajorUpgradeStep, nil) // it is over, or another node sees to it
			m.n.PartProblem(ctx, api.CodeMajorUpgradeAnalyze, nil)
			continue
		}
		err := m.carry(ctx)
		if errors.Is(err, cluster.ErrConflict) {
			err = nil // in the next round
		}
		m.n.PartProblem(ctx, api.CodeMajorUpgradeStep, err)
		if (c.Phase == phaseCopy || c.Phase == phaseKept) && m.tidying.CompareAndSwap(false, true) {
			go func() {
				defer m.tidying.Store(false)
				m.n.PartProblem(ctx, api.CodeMajorUpgradeAnalyze, m.tidy(ctx))
			}()
		}
	}
	return nil
}

func (m *Majors) carry(ctx context.Context) error {
	c, rev, err := m.course.Fresh(ctx)
	if err != nil {
		return nil // later
	}
	s := m.see(ctx)
	if next := decideNext(c, s); next != "" { // a second copy matters more than the store
		if c.Phase = next; next == phaseCopy {
			c.Served = time.Now().UTC()
		}
		return m.put(ctx, c, rev, nil)
	}
	if err := errors.Join(m.store(ctx), m.settings(ctx, c)); err != nil {
		return err
	}
	if c.Phase == phaseFollow && s.replicas {
		if err := m.prune(ctx, c); err != nil {
			return err
		}
		c = course{Changed: c.Changed} // all is as it was
		return m.put(ctx, c, rev, nil)
	}
	return nil
}

// store has the backups go on, once for each database that serves.
func (m *Majors) store(ctx context.Context) error {
	id := patroni.SystemID(m.n.Config.Postgres.DataDir)
	m.mu.Lock()
	done := id == "" || m.stored == id
	m.mu.Unlock()
	if done {
		return nil
	}
	if err := m.host.Store(ctx); err != nil {
		return err
	}
	m.mu.Lock()
	m.stored = id
	m.mu.Unlock()
	return nil
}

// see looks who serves and who follows.
func (m *Majors) see(ctx context.Context) (s seen) {
	l, err := m.n.Leadership(ctx)
	if err != nil {
		return s
	}
	s.serves = l.Serving()
	st := m.n.Status(ctx)
	data, follow, sync := 0, 0, 0
	for _, member := range st.Members {
		if member.Role != "data" || member.Name == s.serves {
			continue
		}
		data++
		if member.Reachable && member.Postgres == api.Replica && member.LagBytes >= 0 && member.SystemID == l.View.SystemID {
			follow++
		}
		if member.Sync {
			sync++
		}
	}
	s.replicas = follow == data && (sync > 0 || !l.View.Synchronous() || data == 0)
	return s
}
