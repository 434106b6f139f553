package daemon

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"pgha/api"
	"pgha/internal/base/schedule"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/node/install"
	"pgha/internal/node/programs"
	"pgha/internal/pg/postgres"
	"pgha/supervisor"
)

const (
	// A search costs a tenth of a CPU second. The shorter interval notices a repair.
	causeInterval, repairInterval = 10 * time.Second, 2 * time.Second
	// recentExit is how long the output of a program that keeps exiting counts as a symptom.
	recentExit = 30 * time.Second
	// subjectCause labels the condition with doctor's cause. An upgrade only reveals it.
	subjectCause = "cause"
)

// causeJob asks find for the cause while isFailing, and until that cause is gone. It also asks once after the daemon's start, because
// a broken pgBackRest fails no process, and at once when the result of startFailure changes.
func causeJob(n *node.Node, isFailing func() bool, startFailure func() string, find func(context.Context) error) schedule.Job {
	var isCleared atomic.Bool
	return schedule.Job{
		Name: "find the cause of a failure", Every: causeInterval,
		While: func() bool { return !isCleared.Load() || isFailing() },
		On:    func() any { return startFailure() },
		Sooner: func() time.Duration {
			if isCleared.Load() {
				return 0
			}
			return repairInterval
		},
		Run: func(ctx context.Context) error {
			cause := find(ctx)
			if ctx.Err() != nil || errors.Is(cause, context.DeadlineExceeded) {
				return nil // an unfinished search refutes no known cause
			}
			isCleared.Store(cause == nil)
			n.RecordCondition(api.Condition{Code: api.CodeProcessStart, Subject: subjectCause}, cause)
			return nil
		},
	}
}

// isFailing reports whether a program of this node does not run, or a component has failed. It reads only memory.
func (d *Daemon) isFailing() bool {
	if d.Config.Role != cluster.RoleData {
		return len(d.Conditions()) > 0
	}
	isDown := func(p *supervisor.Process) bool { return p.Status().State != supervisor.Running }
	server := d.watcher.Latest().Kind
	return server != postgres.Primary && server != postgres.Recovery || slices.ContainsFunc(d.programs.Children(), isDown) ||
		len(d.Conditions()) > 0
}

func (d *Daemon) findCause(ctx context.Context) error {
	if d.opts.Doctor == nil {
		return nil
	}
	symptoms := d.symptoms()
	if cause := d.opts.Doctor.FindCause(ctx, d, symptoms); cause != nil || d.Config.Role != cluster.RoleData {
		return cause
	}
	return install.CheckNamedOwners(d.Paths, d.programs.DatabaseUser(), symptoms)
}

// children returns the supervised programs. A witness has none.
func (d *Daemon) children() []*supervisor.Process {
	if d.programs == nil {
		return nil
	}
	return d.programs.Children()
}

func (d *Daemon) startFailure() string {
	if d.Config.Role != cluster.RoleData {
		return ""
	}
	return d.databases.NotRunningReason(api.PostgresReport{})
}

// symptoms returns the messages of all that fails on this node, or "".
func (d *Daemon) symptoms() string {
	lines := []string{d.startFailure()}
	for _, p := range d.children() {
		st := p.Status()
		if exit := st.LastExit; exit != nil && exit.Code != 0 && exit.Ran < programs.StartTimeout && time.Since(exit.At) < recentExit {
			lines = append(lines, exit.String())
		}
	}
	for _, c := range d.Conditions() {
		if c.Subject != subjectCause {
			lines = append(lines, c.Message)
		}
	}
	return strings.TrimSpace(strings.Join(lines, "\n"))
}
