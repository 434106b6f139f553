package major

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/switchover"
	"pgha/internal/pg/patroni"
)

const (
	outagePollInterval = 200 * time.Millisecond
	// restartOverhead estimates the outage beyond the schema migration: restarting PostgreSQL and pgha.
	restartOverhead = 10 * time.Second
)

// preflight is the evaluation of a request.
type preflight struct {
	step
	state        upgradeState
	rev          int64
	from         int
	leader       string
	rollbackNode string
	holder       string // see [decideHolder]
	size         uint64
	remote       []string // data nodes outside the active site
	losses       []string // objects that are not migrated, with remedies
}

func (u *Upgrader) runPreflight(ctx context.Context, req api.MajorRequest) (o preflight, err error) {
	o.state, o.rev, err = u.state.Fetch(ctx)
	if err != nil {
		return o, err
	}
	o.step, err = decideStep(o.state, req)
	if err == nil && o.step == stepRollback {
		o.holder, err = u.checkRollback(ctx, o.state, req.Discard)
	}
	if o.step == stepResumeRollback && !o.state.KeepAll {
		o.holder = o.state.LastPrimary
	}
	if err == nil && o.step == stepFinish {
		err = u.checkFinish(ctx, o.state)
	}
	if err != nil || o.step != stepBegin {
		return o, err
	}
	obs := observation{state: o.state, facts: map[string]Facts{}, unreachable: map[string]error{}}
	obs.Observation, _, err = switchover.Observe(ctx, u.n)
	if err != nil {
		return o, err
	}
	st := u.n.Status(ctx)
	obs.health, obs.verdict = st.Health, st.Verdict
	if st.FitForMaintenance() || st.OnlyReadOnly { // operators often freeze a database before an upgrade
		obs.health = api.Healthy
	}
	for name, a := range FactsTask.RunOnAll(ctx, u.n, Request{From: u.n.Config.PGMajor(), To: req.To}) {
		obs.facts[name] = a.Value
		if a.Err != nil {
			obs.unreachable[name] = a.Err
		}
	}
	o.remote = slices.DeleteFunc(u.n.DataNodes(), func(name string) bool { return !u.n.World().IsRemote(name) })
	o.leader, o.size = obs.Leader, obs.facts[obs.Leader].Size
	o.from, o.rollbackNode, err = decideReady(obs, req.To)
	if err != nil {
		return o, err
	}
	if err := u.n.RequireReady(ctx, node.StepReboot, u.n.DataNodes()...); err != nil {
		return o, err
	}
	o.losses, err = u.checkLogical(ctx, o.leader, o.from)
	if err != nil {
		return o, err
	}
	o.losses = append(o.losses, ops.WALConsumerNotes(u.n.World().Settings.Slots)...)
	suspect, err := u.deps.SuspectCollations(ctx)
	if err == nil && len(suspect) > 0 {
		err = cluster.Errorf(cluster.CodeConflict, "a collation change may have corrupted indexes, and the upgrade would hide that: "+
			"fix them first: %s",
			strings.Join(suspect, "; "))
	}
	return o, err
}

func (u *Upgrader) checkFinish(ctx context.Context, state upgradeState) error {
	l, err := u.n.StableLeadership(ctx)
	if err != nil {
		return err
	}
	return decideFinish(state, l.Serving(), u.n.World().Data[l.Serving()])
}

// checkRollback refuses a rollback that could not complete.
func (u *Upgrader) checkRollback(ctx context.Context, state upgradeState, discard bool) (holder string, err error) {
	if _, err := u.n.Member(state.RollbackNode); err != nil {
		return "", cluster.Errorf(cluster.CodeConflict, "cannot roll back: %s, which had the data of PostgreSQL %d, is no longer a member",
			state.RollbackNode, state.From)
	}
	if u.n.World().IsRemote(state.RollbackNode) {
		return "", cluster.Errorf(cluster.CodeConflict, "cannot roll back: %s, which has the data of PostgreSQL %d, is outside the "+
			"active site: end the upgrade with pgha upgrade postgres --finish", state.RollbackNode, state.From)
	}
	l, err := u.n.Leadership(ctx)
	if err != nil {
		return "", err
	}
	facts := map[string]Facts{}
	for name, a := range FactsTask.RunOnAll(ctx, u.n, Request{From: state.To, To: state.From}) {
		if a.Err == nil {
			facts[name] = a.Value
		} else if name == state.RollbackNode {
			return "", fmt.Errorf("%s, which has the data of PostgreSQL %d, is unreachable: start it first: %w", name, state.From, a.Err)
		}
	}
	holder = decideHolder(l.Serving(), facts)
	return holder, decideRollback(state, holder, facts, discard)
}

func (u *Upgrader) plan(ctx context.Context, _ *node.Node, req api.MajorRequest) (api.Plan, error) {
	o, err := u.runPreflight(ctx, req)
	if err != nil {
		return api.Plan{}, err
	}
	return o.describe(req), nil
}

// describe returns the operator's plan, with its effects and costs.
func (p preflight) describe(req api.MajorRequest) api.Plan {
	state := p.state
	switch p.step {
	case stepDone:
		return api.Plan{Title: "Nothing to do"}
	case stepWait:
		return api.Plan{Title: "Wait for " + state.status().String()}
	case stepFinish:
		return api.Plan{
			Title:   fmt.Sprintf("Remove PostgreSQL %d", state.From),
			Steps:   []string{fmt.Sprintf("Its data and packages are deleted from every data node. PostgreSQL %d keeps running.", state.To)},
			Warning: fmt.Sprintf("you can no longer roll back to PostgreSQL %d afterwards", state.From),
		}
	case stepRollback, stepResumeRollback:
		where := "the current primary"
		if p.holder == "" {
			where = "each node that has them, because the primary's copy could not be checked"
		}
		warning := fmt.Sprintf("the cluster loses all writes made to PostgreSQL %d; "+
			"they remain only in a directory set aside on %s", state.To, where)
		if state.Discard || req.Discard {
			warning = fmt.Sprintf("all writes made to PostgreSQL %d are deleted", state.To)
		}
		return api.Plan{
			Title: fmt.Sprintf("Roll back to PostgreSQL %d", state.From),
			Steps: []string{
				fmt.Sprintf("Every write since %s is discarded.", state.Cutover.Local().Format(time.DateTime)),
				fmt.Sprintf("%s starts with its data from before the upgrade; the other data nodes are rebuilt.", state.RollbackNode),
			},
			Clients: "They wait for a few seconds.",
			Warning: warning,
		}
	}
	plan := api.Plan{
		Title: fmt.Sprintf("Upgrade PostgreSQL %d to %d", p.from, req.To),
		Steps: []string{
			fmt.Sprintf("PostgreSQL %d is installed alongside %d, and the upgrade is tested without downtime.", req.To, p.from),
			"PostgreSQL's tools recreate the schemas as the superuser, and can thereby run functions of the databases' owners.",
		},
	}
	if req.Check {
		for _, text := range p.losses {
			plan.Steps = append(plan.Steps, "The upgrade itself: "+text)
		}
		plan.Clients = "They are not affected."
		return plan
	}
	plan.Steps = append(plan.Steps,
		fmt.Sprintf("PostgreSQL stops on all nodes, and %s is upgraded in place.", p.leader),
		fmt.Sprintf("%s keeps its old data for a rollback (pgha upgrade postgres --back) and is rebuilt from %s.", p.rollbackNode, p.leader),
	)
	plan.Steps = append(plan.Steps, p.losses...)
	plan.Clients = "Sessions are closed. New connections wait for seconds, regardless of the database's size."
	plan.Warning = fmt.Sprintf("until %s is rebuilt, new commits are only on %s", p.rollbackNode, p.leader)
	if len(p.remote) > 0 {
		plan.Warning += "; no other site can take over until the whole database is copied again to " + api.OrList(p.remote)
	}
	return plan
}

// run executes the operation. After an interruption, the steps that must not wait for an operator continue automatically: see
// [Upgrader.unfinished] and [Upgrader.phaseJob].
func (u *Upgrader) run(ctx context.Context, n *node.Node, run *ops.Run, req api.MajorRequest) (out api.MajorResult, err error) {
	u.delayRestart(run)
	state, _, err := u.state.Fetch(ctx)
	if err != nil {
		return out, err
	}
	if state.canAbort() { // this run holds the lock, so the earlier run has ended
		run.Report("an earlier upgrade was interrupted: returning to PostgreSQL %d first", state.From)
		if err := u.abortAndWait(ctx, run, errors.New("the command was interrupted")); err != nil {
			return out, err
		}
	}
	o, err := u.runPreflight(ctx, req)
	if err != nil {
		return out, err
	}
	out.From, out.To = o.state.From, o.state.To
	switch o.step {
	case stepDone:
		run.Report("there is nothing to do")
	case stepFinish:
		err = u.finish(ctx, run, o)
	case stepRollback:
		err = u.rollBack(ctx, run, o, req.Discard, &out)
	case stepResumeRollback:
		err = u.switchToOldVersion(ctx, run, o.state, &out)
	case stepWait:
		err = u.waitForCompletion(ctx, run, &out)
	default:
		out.From, out.To = o.from, req.To
		err = u.upgrade(ctx, n, run, o, req, &out)
	}
	return out, err
}

func (u *Upgrader) upgrade(ctx context.Context, n *node.Node, run *ops.Run, o preflight, req api.MajorRequest, out *api.MajorResult) error {
	versions := Request{From: o.from, To: req.To}
	primary, err := n.Member(o.leader)
	if err != nil {
		return err
	}
	run.Report("installing PostgreSQL %d alongside %d", versions.To, versions.From)
	for name, a := range InstallTask.RunOnAll(ctx, n, versions) {
		if a.Err != nil {
			return fmt.Errorf("install PostgreSQL %d on %s: %w", versions.To, name, a.Err)
		}
	}
	run.Report("%s: testing the upgrade without downtime", primary.Name)
	var rehearsal RehearsalResult
	err = ops.Yielding(ctx, run, func() (err error) {
		rehearsal, err = RehearseTask.RunOn(ctx, n, primary, Request{From: versions.From, To: versions.To, CheckOnly: req.Check})
		return err
	})
	if err != nil {
		return err
	}
	if len(rehearsal.Refusals) > 0 {
		return cluster.Errorf(cluster.CodeConflict, "PostgreSQL %d cannot upgrade these databases: %s",
			versions.To, strings.Join(rehearsal.Refusals, "; "))
	}
	out.Remarks, out.Pause = slices.Concat(o.losses, rehearsal.Remarks), rehearsal.SchemaDuration+restartOverhead
	for _, remark := range out.Remarks {
		run.Report("%s", remark)
	}
	run.Report("writes will be unavailable for about %s", out.Pause.Round(time.Second))
	if req.Check {
		run.Report("the check passed. To upgrade: pgha upgrade postgres --to %d", versions.To)
		return nil
	}
	out.Pause = 0
	for _, name := range []string{o.leader, o.rollbackNode} { // shortens the shutdown checkpoint
		if member, err := n.Member(name); err == nil {
			if _, err := switchover.CheckpointTask.RunOn(ctx, n, member, node.None{}); err != nil {
				return fmt.Errorf("write a checkpoint on %s: %w", name, err)
			}
		}
	}
	l, err := n.Leadership(ctx)
	if err != nil {
		return err
	}
	if l.Serving() != o.leader {
		return cluster.Errorf(cluster.CodeConflict, "%s is no longer the primary: repeat the command", o.leader)
	}
	state := upgradeState{Phase: phasePrepare, From: versions.From, To: versions.To, Node: o.leader, RollbackNode: o.rollbackNode,
		OldID: l.View.SystemID, Changed: o.state.Changed, Since: time.Now().UTC().Truncate(time.Second),
		Actor: run.Actor(), RemovedSettings: rehearsal.RemovedSettings}
	run.IfAborted("PostgreSQL %d resumes automatically with its data unchanged: pgha status", versions.From)
	if err := u.saveState(ctx, state, o.rev, nil); err != nil {
		return err
	}
	n.Event(api.EventUpgrade, "", run.Actor(), "the upgrade of PostgreSQL %d to %d has begun", versions.From, versions.To)
	if err := u.cutOver(ctx, n, run, primary); err != nil {
		return errors.Join(err, u.abortAndWait(ctx, run, err))
	}
	return u.waitForCompletion(ctx, run, out)
}

// cutOver runs the steps of the write outage. The caller aborts the upgrade if it fails.
func (u *Upgrader) cutOver(ctx context.Context, n *node.Node, run *ops.Run, primary cluster.Member) error {
	for name, a := range WaitPreparedTask.RunOnAll(ctx, n, node.None{}) {
		if a.Err != nil {
			return fmt.Errorf("prepare %s: %w", name, a.Err)
		}
	}
	releaseClients := switchover.HoldConnections(ctx, n, run, primary)
	defer releaseClients()
	state, err := u.transition(ctx, phasePrepare, func(state *upgradeState) { state.Phase, state.Cutover = phaseHalt, time.Now().UTC() })
	if err != nil {
		return err
	}
	run.Report("%s: stopping PostgreSQL %d", state.Node, state.From)
	stopped, err := HaltTask.RunOn(ctx, n, primary, node.None{})
	if err != nil {
		return err
	}
	others := slices.DeleteFunc(slices.Clone(n.World().Members),
		func(o cluster.Member) bool { return o.Role != cluster.RoleData || o.Name == state.Node })
	for name, a := range HaltTask.RunOnMembers(ctx, n, others, node.None{}) {
		if a.Err != nil {
			return fmt.Errorf("stop %s: %w", name, a.Err)
		}
		if name == state.RollbackNode {
			if err := decideReplicaCaughtUp(name, stopped, a.Value); err != nil {
				return err
			}
		}
	}
	if _, err := u.transition(ctx, phaseHalt,
		func(state *upgradeState) { state.Phase, state.Checkpoint = phaseLink, stopped.Checkpoint }); err != nil {
		return err
	}
	run.Report("%s has every commit; upgrading to PostgreSQL %d on %s", state.RollbackNode, state.To, state.Node)
	linked, err := LinkTask.RunOn(ctx, n, primary, node.None{})
	if err != nil {
		return err
	}
	// From here on the cluster must not return to the old data automatically.
	if err := u.switchSystemID(ctx, phaseLink, state.OldID, linked.SystemID,
		func(state *upgradeState) { state.Phase, state.NewID = phaseStart, linked.SystemID }); err != nil {
		return err
	}
	run.IfAborted("PostgreSQL %d starts automatically: pgha status, and repeat the command", state.To)
	run.Report("%s: starting PostgreSQL %d", state.Node, state.To)
	return nil
}

// transition applies change to the stored state if the phase is still from.
func (u *Upgrader) transition(ctx context.Context, from phase, change func(*upgradeState)) (upgradeState, error) {
	state, rev, err := u.state.FetchWithRetry(ctx)
	if err != nil {
		return state, err
	}
	if state.Phase != from {
		return state, cluster.Errorf(cluster.CodeConflict, "the upgrade was ended by another command: see pgha events")
	}
	change(&state)
	return state, u.saveState(ctx, state, rev, nil)
}

// switchSystemID is a transition that atomically replaces the cluster's system identifier.
func (u *Upgrader) switchSystemID(ctx context.Context, from phase, oldID, newID string, change func(*upgradeState)) error {
	state, rev, err := u.state.FetchWithRetry(ctx)
	if err != nil {
		return err
	}
	if state.Phase != from {
		return cluster.Errorf(cluster.CodeConflict, "the upgrade was ended by another command: see pgha events")
	}
	change(&state)
	state.Changed = time.Now().UTC()
	prefix := patroni.Prefix(u.n.Config.Cluster)
	extraOps := []clientv3.Op{clientv3.OpPut(prefix+patroni.KeyInitialize, newID)}
	// These keys describe the other database and would prevent any promotion.
	for _, key := range []string{patroni.KeyHistory, patroni.KeyStatus, patroni.KeySync, patroni.KeyFailover} {
		extraOps = append(extraOps, clientv3.OpDelete(prefix+key))
	}
	return u.saveState(ctx, state, rev,
		[]clientv3.Cmp{clientv3.Compare(clientv3.Value(prefix+patroni.KeyInitialize), "=", oldID)}, extraOps...)
}

// abortAndWait aborts the upgrade, unless the new version has started, and waits for the old version to serve.
func (u *Upgrader) abortAndWait(ctx context.Context, run *ops.Run, cause error) error {
	ctx, cancel := u.n.WhileWorking(context.WithoutCancel(ctx), 3*time.Minute)
	defer cancel()
	if err := u.abort(ctx, api.OneLine(cause.Error())); err != nil {
		return err
	}
	state, _, err := u.state.FetchWithRetry(ctx)
	if err != nil || state.Phase != phaseAborted {
		return err
	}
	run.Report("rolling back: PostgreSQL %d resumes with its data unchanged", state.From)
	err = poll.Report(ctx, run, outagePollInterval, "wait for the primary", func(ctx context.Context) (string, bool, error) {
		l, err := u.n.Leadership(ctx)
		return "", err == nil && l.Serving() != "", nil
	})
	if err == nil {
		run.IfAborted("PostgreSQL %d accepts writes, and nothing is lost", state.From)
	}
	return err
}

// waitForCompletion reports progress until the upgrade or rollback ends, or this daemon must restart.
func (u *Upgrader) waitForCompletion(ctx context.Context, run *ops.Run, out *api.MajorResult) error {
	run.SaveResumePoint(api.MajorResult{From: out.From, To: out.To})
	watch := func(ctx context.Context) error { return u.watchPhases(ctx, run, out) }
	err := ops.Yielding(ctx, run, func() error { return ops.WhileCopying(ctx, u.n, run, u.n.DataNodes(), watch) })
	if err == nil && out.Again {
		run.ResumeAfterRestart()
	}
	return err
}

func (u *Upgrader) watchPhases(ctx context.Context, run *ops.Run, out *api.MajorResult) error {
	wake := switchover.NewPatroniWaker(u.n)
	served, sawUpgrade := false, false
	return poll.Report(ctx, run, outagePollInterval, "wait for the upgrade of PostgreSQL",
		func(ctx context.Context) (string, bool, error) {
			state, _, err := u.state.Fetch(ctx)
			if err != nil {
				return "", false, nil // etcd may be restarting
			}
			if state.Phase == phaseAborted {
				return "", false, fmt.Errorf("the upgrade was cancelled: %s", state.AbortReason)
			}
			if status := state.status(); status != nil && !status.Back {
				sawUpgrade = true
			} else if status != nil && sawUpgrade { // a resumed wait holds no lock
				return "", false, errors.New("another command rolls the upgrade back")
			}
			if major := decideMajor(state, u.n.Config.Name); major != 0 && major != u.n.Config.PGMajor() {
				out.Again = true
				return "", true, nil
			}
			if !state.Served.IsZero() && !served && state.Phase != phaseRollbackFollow {
				served, out.Pause = true, state.Served.Sub(state.Cutover)
				run.Report("PostgreSQL %d accepts writes after %s of downtime", state.To, out.Pause.Round(100*time.Millisecond))
				run.IfAborted("PostgreSQL %d accepts writes, and the upgrade continues automatically: pgha status", state.To)
			}
			switch state.Phase {
			case phaseStart:
				wake(ctx, state.Node)
				return "for PostgreSQL on " + state.Node, false, nil
			case phaseCopy:
				return fmt.Sprintf("until the replicas have copied %s", state.Node), false, nil
			case phaseRollbackStart:
				wake(ctx, state.RollbackNode)
				return "for PostgreSQL on " + state.RollbackNode, false, nil
			case phaseRollbackFollow:
				return "until the replicas follow " + state.RollbackNode, false, nil
			case phaseAwaitFinish:
				run.Report("PostgreSQL %d's data is kept on %s: pgha upgrade postgres --back rolls back to it, and --finish deletes it", state.From, state.RollbackNode)
			}
			return "", true, nil
		})
}

// rollBack returns the cluster to the old version as of the cutover.
func (u *Upgrader) rollBack(ctx context.Context, run *ops.Run, o preflight, discard bool, out *api.MajorResult) error {
	l, err := u.n.Leadership(ctx)
	if err != nil {
		return err
	}
	state := o.state
	state.Phase, state.Discard = phasePrepareRollback, discard
	state.KeepAll = o.holder == "" || o.holder != l.Serving()
	if err := u.saveState(ctx, state, o.rev, nil); err != nil {
		return err
	}
	for name, a := range WaitPreparedTask.RunOnAll(ctx, u.n, node.None{}) {
		if a.Err != nil {
			run.Report("%s: clients may see errors: %v", name, a.Err)
		}
	}
	if l.Serving() != "" {
		if primary, err := u.n.Member(l.Serving()); err == nil {
			defer switchover.HoldConnections(ctx, u.n, run, primary)()
		}
	}
	if state, err = u.transition(ctx, phasePrepareRollback,
		func(state *upgradeState) { state.Phase, state.LastPrimary = phaseRollbackHalt, l.Record.Owner }); err != nil {
		return err
	}
	u.n.Event(api.EventRecovery, "", run.Actor(), "the rollback to PostgreSQL %d has begun: every write since %s is discarded",
		state.From, state.Cutover.Format(time.RFC3339))
	return u.switchToOldVersion(ctx, run, state, out)
}

// switchToOldVersion stops the new version everywhere and starts the old version on the rollback node.
func (u *Upgrader) switchToOldVersion(ctx context.Context, run *ops.Run, state upgradeState, out *api.MajorResult) error {
	run.NeedsNodes(state.RollbackNode)
	run.IfAborted("PostgreSQL %d is stopping: resume with pgha upgrade postgres --back", state.To)
	run.Report("stopping PostgreSQL %d", state.To)
	keepAll := state.KeepAll
	for name, a := range HaltTask.RunOnAll(ctx, u.n, node.None{}) {
		// An unreachable node learns from the stored phase that it must not start.
		if a.Err != nil && name == state.RollbackNode {
			return fmt.Errorf("stop %s: %w", name, a.Err)
		}
		if a.Err != nil {
			run.Report("%s: %v", name, a.Err) // its gate closes before another opens
			keepAll = keepAll || name == state.LastPrimary
		}
	}
	if err := u.switchSystemID(ctx, phaseRollbackHalt, state.NewID, state.OldID,
		func(state *upgradeState) {
			state.Phase, state.Served, state.KeepAll = phaseRollbackStart, time.Time{}, keepAll
		}); err != nil {
		return err
	}
	run.IfAborted("PostgreSQL %d starts automatically on %s: pgha status", state.From, state.RollbackNode)
	run.Report("%s: starting PostgreSQL %d with the data that was kept", state.RollbackNode, state.From)
	return u.waitForCompletion(ctx, run, out)
}

// finish removes the old version from all nodes.
func (u *Upgrader) finish(ctx context.Context, run *ops.Run, o preflight) error {
	state := o.state
	run.IfAborted("PostgreSQL %d may be removed from some nodes: repeat the command", state.From)
	for name, a := range RemoveOldTask.RunOnAll(ctx, u.n, Request{From: state.From, To: state.To}) {
		if a.Err != nil {
			return fmt.Errorf("remove PostgreSQL %d from %s: %w", state.From, name, a.Err)
		}
		run.Report("%s: PostgreSQL %d was removed", name, state.From)
	}
	if _, err := u.transition(ctx, phaseAwaitFinish,
		func(state *upgradeState) { *state = upgradeState{Changed: state.Changed} }); err != nil {
		return err
	}
	run.IfAborted("")
	u.n.Event(api.EventUpgrade, "", run.Actor(), "PostgreSQL %d was removed; a rollback is no longer possible", state.From)
	return nil
}
