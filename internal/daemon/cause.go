package daemon

import (
	"context"
	"errors"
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

// programState is what a node knows of its programs without asking them. A witness has none.
type programState struct {
	isDown bool     // PostgreSQL or a supervised program does not run
	exits  []string // the programs that have just failed to start, with their last output
}

func (d *Daemon) programState() programState {
	if d.Config.Role != cluster.RoleData {
		return programState{}
	}
	server := d.watcher.Latest().Kind
	state := programState{isDown: server != postgres.Primary && server != postgres.Recovery}
	for _, p := range d.programs.Children() {
		st := p.Status()
		state.isDown = state.isDown || st.State != supervisor.Running
		if exit := st.LastExit; exit != nil && exit.Code != 0 && exit.Ran < programs.StartTimeout && time.Since(exit.At) < recentExit {
			state.exits = append(state.exits, exit.String())
		}
	}
	return state
}

// isFailing reports whether a program of this node does not run, or a component has failed. It reads only memory.
func (d *Daemon) isFailing() bool {
	isStopPlanned := d.keeper != nil && d.keeper.HasJustStoppedOnPurpose() // a search would compete with the work that clients wait for
	return !isStopPlanned && d.programState().isDown || len(d.Conditions()) > 0
}

// startFailure returns why PostgreSQL has not started, or "".
func (d *Daemon) startFailure() string {
	if d.Config.Role != cluster.RoleData {
		return ""
	}
	return d.databases.NotRunningReason(api.PostgresReport{})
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

// symptoms returns the messages of all that fails on this node, or "".
func (d *Daemon) symptoms() string {
	lines := append([]string{d.startFailure()}, d.programState().exits...)
	for _, c := range d.Conditions() {
		if c.Subject != subjectCause {
			lines = append(lines, c.Message)
		}
	}
	return strings.TrimSpace(strings.Join(lines, "\n"))
}
