package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/node/advice"
	"pgha/internal/ops"
	"pgha/internal/ops/restore/external"
	"pgha/internal/ops/switchover"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgbackrest"
)

// Node tasks for an in-place restore.
var (
	// PreflightTask checks that a node's data can be replaced, and reports the cost.
	PreflightTask = node.Task[PreflightRequest, PreflightResult]{Name: "look-at-restore", StallLimit: stallLimit, Urgent: true}
	// HaltTask stops PostgreSQL and keeps it stopped while the restore requires it.
	HaltTask = node.Task[node.None, HaltResult]{Name: "halt-for-restore", StallLimit: ops.HaltStallLimit + time.Minute}
	// RebuildTask builds the restored data next to the live data and returns when it is complete.
	RebuildTask = node.Task[node.None, Result]{Name: "rebuild"}
	// SwapTask replaces the live data with the restored data.
	SwapTask = node.Task[node.None, Result]{Name: "swap-rebuilt", Timeout: 2 * time.Minute}
	// TimelineArchivedTask reports whether the history file and first WAL of the primary's timeline are archived. Without them a
	// later restore would follow another timeline.
	TimelineArchivedTask = node.Task[node.None, TimelineStatus]{Name: "timeline-stored", StallLimit: stallLimit, Urgent: true}
)

// idFormat derives an operation's ID from its start time.
const idFormat = "20060102T150405.000"

// failoverTimeout is how long a healthy cluster may be without a primary.
const failoverTimeout = 10 * time.Second

// replicaFollowTimeout bounds the wait for a replica, so that a full reclone does not block other operations.
const replicaFollowTimeout = 3 * time.Minute

// abortTimeout bounds the rollback of an interrupted restore, unless PostgreSQL is stopping or recovering.
const abortTimeout = 2 * time.Minute

// PreflightRequest describes the replacement for a node's data.
type PreflightRequest struct {
	To *Target `json:"to,omitempty"`
	// Aside names former data to resume, or is "" for a restore from the repository.
	Aside string `json:"aside,omitempty"`
	// AsideTimeline is the timeline on which that data was stopped.
	AsideTimeline uint32 `json:"left,omitempty"`
	// Discard overwrites the live data.
	Discard bool `json:"discard,omitempty"`
}

// PreflightResult is the response of [PreflightTask].
type PreflightResult struct {
	BackupEnd time.Time `json:"ended,omitzero"`
	Size      int64     `json:"size,omitempty"`
	Free      int64     `json:"free,omitempty"`
	// AsideUnusable means that the former data was deleted or cannot be resumed.
	AsideUnusable bool `json:"gone,omitempty"`
	// CopiesFirst means that the node serves [PrepareTask] for this request. Older versions do not.
	CopiesFirst bool `json:"copies_first,omitempty"`
	// Empty means that the node has no data. Overwrite is set if that empty directory cannot be moved, as on a new disk.
	Empty     bool `json:"empty,omitempty"`
	Overwrite bool `json:"overwrite,omitempty"`
	// Until is when the last WAL file that the backup reaches was archived.
	Until   time.Time `json:"until,omitzero"`
	Warning string    `json:"warning,omitzero"` // set if the backup is suspect
}

// TimelineStatus reports whether the primary's timeline is in the repository.
type TimelineStatus struct {
	Timeline uint32 `json:"timeline"`
	Archived bool   `json:"whole"`
}

func (m *Manager) serveInPlace() {
	PreflightTask.Register(m.n, m.handlePreflight)
	PrepareTask.Register(m.n, m.prepare)
	HaltTask.Register(m.n, m.handleHalt)
	RebuildTask.Register(m.n, m.rebuild)
	SwapTask.Register(m.n, m.swap)
	TimelineArchivedTask.Register(m.n, m.timelineStatus)
}

func (m *Manager) handlePreflight(ctx context.Context, req PreflightRequest) (out PreflightResult, err error) {
	if busy := m.blockingJob(); busy != "" {
		return out, cluster.Errorf(cluster.CodeConflict, "%s is in progress on %s: follow or cancel it with pgha operation",
			busy, m.n.Config.Name)
	}
	if unfit := m.n.ProblemsOf(api.CodePatroniUnfit); len(unfit) > 0 {
		return out, cluster.Errorf(cluster.CodeConflict, "a restore restarts Patroni on %s: %s", m.n.Config.Name, unfit[0])
	}
	out.Empty = isEmptyData(m.n.Config.Postgres.DataDir)
	if err := m.deps.CheckMounted(); err != nil {
		return out, err
	}
	if !req.Discard {
		err := m.deps.CheckMovable()
		if err != nil && (!out.Empty || req.To == nil) {
			return out, err
		}
		req.Discard, out.Overwrite = err != nil, err != nil
	}
	if req.Aside != "" {
		aside := m.asidePath(operation{Aside: filepath.Base(req.Aside)})
		usable, err := isIntact(aside)
		if err == nil && usable && req.AsideTimeline != 0 {
			usable, err = m.canResumeFormer(ctx, aside, req.AsideTimeline)
		}
		out.AsideUnusable = err == nil && !usable
		return out, err
	}
	if req.To == nil {
		return out, nil
	}
	if _, err := m.engine(); err != nil {
		return out, cluster.Errorf(cluster.CodeConflict,
			"backups are off, so the current state could not be restored later: use --beside, or first run pgha backup on")
	}
	makePlan := m.planReplacement
	if req.Discard {
		makePlan = m.planOverwrite
	}
	plan, err := makePlan(ctx, *req.To)
	if err != nil {
		return out, asRefusal(err)
	}
	out.BackupEnd, out.Size, out.Warning = plan.first().Stop, plan.first().Size, plan.first().damageWarning(plan.to.At)
	out.CopiesFirst, out.Until = !req.Discard, plan.lastReached().at
	out.Free, err = m.freeSpace()
	return out, err
}

func (m *Manager) timelineStatus(ctx context.Context, _ node.None) (out TimelineStatus, err error) {
	conn, err := m.n.ConnectLocalPostgres(ctx)
	if err != nil {
		return out, fmt.Errorf("connect to PostgreSQL: %w", err)
	}
	var file string
	err = conn.QueryRow(ctx, "SELECT pg_walfile_name(pg_current_wal_lsn())").Scan(&file)
	_ = conn.Close(ctx)
	if err != nil {
		return out, fmt.Errorf("ask for the timeline: %w", err)
	}
	s, err := pgbackrest.ParseSegment(file)
	if err != nil {
		return out, err
	}
	out.Timeline = s.Timeline
	e, engineErr := m.engine()
	if engineErr != nil { // backups are off
		return TimelineStatus{s.Timeline, true}, nil
	}
	info, err := e.Info(ctx)
	if err != nil || len(info.Backups) == 0 {
		return out, asRefusal(err)
	}
	for _, repo := range info.Repos { // a node's repository may still be catching up
		archive, listErr := e.Archive(ctx, repo.Number, info.Backups[len(info.Backups)-1].Archive)
		if _, hasHistory := archive.Forks[s.Timeline]; hasHistory && archive.LastFileStart(s.Timeline, pgbackrest.DefaultSegmentSize) > 0 {
			return TimelineStatus{s.Timeline, true}, nil
		}
		err = cmp.Or(err, listErr)
	}
	return out, asRefusal(err)
}

// preflight is a request with its evaluation.
type preflight struct {
	request
	step
	rev        int64
	next       operation // set for stepBegin
	nodeResult PreflightResult
	backupsOn  bool
}

// copiesFirst reports whether the restore can be prepared while the cluster serves.
func (p preflight) copiesFirst() bool { return p.nodeResult.CopiesFirst && p.leader != "" }

// observe fills in the state of the cluster, and returns the etcd revision of its restores.
func (m *Manager) observe(ctx context.Context, n *node.Node, req *request) (rev int64, err error) {
	*req = request{undo: req.undo, to: req.to}
	req.restoreState, rev, err = m.state.Fetch(ctx)
	if err != nil {
		return 0, err
	}
	req.outage = observeOutage(ctx, n)
	l, err := n.Leadership(ctx)
	if err == nil && req.Current == nil {
		l, err = awaitLeadership(ctx, n, slices.ContainsFunc(req.outage.Nodes, DataNode.mayHaveUsableData))
	}
	if err != nil {
		return 0, err
	}
	req.paused, req.outage.LastPrimary = l.View.Paused, l.Record.Owner
	req.leader, req.gateOwner = l.Serving(), l.Record.Owner
	if req.Current != nil {
		_, err := n.Member(req.Current.Node)
		req.nodeRemoved = err != nil
	}
	for name, a := range PreflightTask.RunOnAll(ctx, n, PreflightRequest{}) {
		if a.Err != nil && !errors.As(a.Err, new(*cluster.Error)) {
			req.unreachable = append(req.unreachable, name)
		}
	}
	slices.Sort(req.unreachable)
	if len(req.unreachable) > 0 {
		req.members = n.Status(ctx).Members
	}
	return rev, nil
}

// runPreflight evaluates a request without changing the cluster.
func (m *Manager) runPreflight(ctx context.Context, n *node.Node, req api.RestoreRequest) (o preflight, err error) {
	o.undo, o.backupsOn = req.Undo, backupsEnabled(n)
	o.rev, err = m.observe(ctx, n, &o.request)
	if err != nil {
		return o, err
	}
	if !req.Undo {
		o.to, err = parseRequest(n, o.resolveTarget(req.To), req.Asked)
		if err != nil {
			return o, err
		}
	}
	o.step, err = decideStep(o.request)
	if err != nil || o.step != stepBegin {
		return o, err
	}
	o, err = assignNode(ctx, n, o, req)
	o.nodeResult.CopiesFirst = o.nodeResult.CopiesFirst && !req.Offline
	o.next.WasEmpty, o.next.Discard = o.nodeResult.Empty, o.next.Discard || o.nodeResult.Overwrite
	return o, err
}

// assignNode completes the evaluation of a new operation with the node that runs it.
func assignNode(ctx context.Context, n *node.Node, o preflight, req api.RestoreRequest) (preflight, error) {
	now := time.Now().UTC()
	aside := filepath.Base(filepath.Clean(n.Config.Postgres.DataDir)) + ".aside-" + now.Format("20060102T150405")
	id, since := now.Format(idFormat), now.Truncate(time.Second)
	o.next = operation{
		ID: id, Phase: phaseStopReplicas, Since: since, Node: cmp.Or(o.leader, o.gateOwner), Aside: aside,
		RawTo: strings.TrimSpace(req.To), Discard: req.Discard,
	}
	if o.isRescue() {
		if err := o.next.makeRescue(ctx, n, o.outage); err != nil {
			return o, err
		}
	}
	o.next.setTarget(o.to)
	if err := o.next.checkKnownLoss(req.AllowDataLoss); err != nil {
		return o, err
	}
	nodeReq := PreflightRequest{To: new(o.next.Target), Discard: req.Discard}
	last := o.lastApplied()
	if o.undo { // needs no space, so it discards nothing
		o.next = operation{ID: id, Phase: phaseStopReplicas, Since: since, Undo: true, Node: last.Node, Aside: last.Aside}
		nodeReq = PreflightRequest{Aside: last.Aside, AsideTimeline: last.StoppedTimeline}
	}
	member, err := n.Member(o.next.Node)
	nodeRemoved := err != nil
	remote := n.World().IsPassive(o.next.Node) // cannot become the primary
	if remote {
		o.next.Node = o.gateOwner
	}
	formerDataLost := o.undo && (nodeRemoved || remote || last.Discard)
	if !formerDataLost {
		if nodeRemoved {
			return o, err
		}
		o.nodeResult, err = preflightOn(ctx, n, member, nodeReq)
		if err != nil || !o.nodeResult.AsideUnusable {
			return o, err
		}
	}
	// Without the former data, recover from the repository to the end of its timeline.
	o.next.FromRepo, o.next.Discard = true, req.Discard
	o.next.Target = Target{Timeline: last.StoppedTimeline}
	o.next.Node, o.next.Aside = cmp.Or(o.leader, o.next.Node), aside
	if member, err = n.Member(o.next.Node); err != nil {
		return o, err
	}
	o.nodeResult, err = preflightOn(ctx, n, member, PreflightRequest{To: &o.next.Target, Discard: req.Discard})
	return o, err
}

func preflightOn(ctx context.Context, n *node.Node, member cluster.Member, req PreflightRequest) (PreflightResult, error) {
	result, err := PreflightTask.RunOn(ctx, n, member, req)
	if err != nil {
		return result, wrapNodeError(member.Name, err)
	}
	return result, nil
}

func (m *Manager) restoreInPlace(ctx context.Context, n *node.Node, run *ops.Run, req api.RestoreRequest) (out api.Restored, err error) {
	o, err := m.runPreflight(ctx, n, req)
	if err != nil {
		return out, err
	}
	switch o.step {
	case stepDone:
		run.Report("the last restore is already undone")
		return api.Restored{Node: o.Last.Node}, nil
	case stepAbort:
		return out, m.abort(ctx, n, run, o.nodeRemoved)
	case stepResume:
		if !o.undo && o.Current.To != o.to.String() {
			op := *o.Current
			op.RawTo = strings.TrimSpace(req.To)
			op.setTarget(o.to)
			op.ID = time.Now().UTC().Format(idFormat)
			o.restoreState.Current = &op
			if err := m.saveState(ctx, o.restoreState, o.rev); err != nil {
				return out, err
			}
		}
		run.Report("resuming %s, started at %s", *o.Current, formatTime(o.Current.Since))
	case stepBegin:
		if err := m.start(ctx, n, run, o); err != nil {
			return out, err
		}
	}
	return m.runPhases(ctx, n, run)
}

// start does the work that needs no outage, and then stores the restore in etcd.
func (m *Manager) start(ctx context.Context, n *node.Node, run *ops.Run, o preflight) error {
	o.next.declare(n, run)
	if o.next.Rescue != nil { // --yes skips the plan
		run.Report("%s", o.describeRescue())
	}
	if o.leader != "" {
		// The present state must stay restorable.
		run.Report("%s: archiving the newest WAL", o.leader)
		err := archiveWALOn(ctx, n, o.leader)
		switch unreachable := errors.As(err, new(*pgconn.ConnectError)); {
		case err == nil:
		case o.undo, unreachable && !o.to.IsLatest(): // a broken database does not answer
			run.Report("the last commits may not be archived: %v", err)
			o.nodeResult.CopiesFirst = false
		default:
			return errNotArchived(err)
		}
	}
	if o.copiesFirst() {
		if err := ops.Yielding(ctx, run, func() error { return prepareOn(ctx, n, run, o.next) }); err != nil {
			return err
		}
		// The copy may have taken hours, so everything that allowed the restore is checked again.
		recheck := o.request
		rev, err := m.observe(ctx, n, &recheck)
		if err != nil {
			return err
		}
		if step, err := decideStep(recheck); err != nil || step != stepBegin || recheck.leader != o.leader {
			return cmp.Or[error](err, cluster.Errorf(cluster.CodeConflict, "the primary changed during the copy: repeat the command"))
		}
		o.restoreState, o.rev = recheck.restoreState, rev
	}
	o.next.Actor = run.Actor()
	state := o.restoreState
	state.Last, state.Current = o.lastApplied(), &o.next
	if err := m.saveState(ctx, state, o.rev); err != nil {
		return err
	}
	n.Event(api.EventRecovery, "", run.Actor(), "%s has begun", o.next)
	return nil
}

// awaitStatusCleared waits until the status reflects the completed restore.
func awaitStatusCleared(ctx context.Context, n *node.Node) {
	start := time.Now()
	for n.World().Restoring != nil && time.Since(start) < ops.QuorumTimeout && poll.Sleep(ctx, 50*time.Millisecond) {
		n.Wake()
	}
}

// runPhases runs the remaining phases of the stored operation.
func (m *Manager) runPhases(ctx context.Context, n *node.Node, run *ops.Run) (out api.Restored, err error) {
	var formerUsers external.Users // unknown after an interruption
	for {
		state, rev, err := m.state.FetchWithRetry(ctx)
		if err != nil {
			return out, err
		}
		if state.Current == nil {
			return out, cluster.Errorf(cluster.CodeConflict, "the restore was ended by another command: see pgha events")
		}
		op := *state.Current
		member, err := n.Member(op.Node)
		if err != nil {
			return out, cluster.Errorf(cluster.CodeConflict, "%s is no longer a member, and %s ran there: pgha restore undo",
				op.Node, op)
		}
		op.declare(n, run)
		run.IfAborted("%s has not finished: resume with %s, see pgha status", op, op.resumeCommand())
		var extraOps []clientv3.Op
		switch op.Phase {
		case phaseStopReplicas:
			formerUsers = op.readUsers(ctx, n)
			if err := haltReplicas(ctx, n, run, op); err != nil {
				return out, errors.Join(err, m.abort(ctx, n, run, false))
			}
			op.Phase = phaseRestore
		case phaseRestore:
			result, err := m.rebuildOn(ctx, n, run, member, &op)
			if err != nil {
				return out, errors.Join(wrapNodeError(op.Node, err), m.abort(ctx, n, run, false))
			}
			op.Phase = phaseSwap
			if !op.Discard {
				run.Report("%s: the restored data is verified: %d databases, %s%s",
					op.Node, result.Databases, formatBytes(result.Size), formatLastCommit(result.Newest))
				op.Newest = result.Newest
			}
		case phaseSwap:
			if op.Discard {
				run.Report("%s: overwriting the current data with the state of %s", member.Name, cmp.Or(op.To, "before the last restore"))
				_, err = runRebuild(ctx, n, run, member)
			}
			var result Result
			if err == nil {
				result, err = SwapTask.RunOn(ctx, n, member, node.None{})
			}
			if err != nil {
				run.IfAborted("%s", op.recoveryAdvice(advice.RemoveCommand(n.Status(ctx).Members, op.Node)))
				return out, wrapNodeError(op.Node, err)
			}
			fork, former := op.forkTo(result.Timeline)
			op.Newest = result.Newest
			run.Report("%s: the restored data is in place; %s", op.Node, former)
			result.report(func(format string, args ...any) { run.Report("%s: %s", op.Node, fmt.Sprintf(format, args...)) })
			state.Forks = append(state.Forks, fork)
			extraOps, err = op.switchTimeline(ctx, n, result.Timeline)
			if err != nil {
				return out, err
			}
			n.Event(api.EventRecovery, op.Node, run.Actor(), "%s: the data was replaced%s; %s",
				op, formatLastCommit(result.Newest), former)
			op.Phase = phaseStart
		case phaseStart:
			if err := awaitPrimary(ctx, n, run, op.Node); err != nil {
				return out, err
			}
			run.Report("%s: clients are served", op.Node)
			op.reportRevivedAccess(ctx, n, run, formerUsers)
			op.Phase = phaseFollow
		case phaseFollow:
			if out, err = m.finish(ctx, n, run, op); err != nil {
				return out, err
			}
			state.Current, state.Last = nil, &op
			return out, m.saveFinished(ctx, run, state, rev)
		}
		state.Current = &op
		if err := m.saveState(ctx, state, rev, extraOps...); err != nil {
			return out, err
		}
	}
}

// forkTo returns the record of the switch to a timeline, and says where the former data is.
func (op operation) forkTo(timeline uint32) (fork timelineFork, former string) {
	fork = timelineFork{At: op.Stopped, From: op.StoppedTimeline, To: timeline, Description: op.String(), Node: op.Node}
	switch {
	case op.WasEmpty:
		return fork, "there was no former data"
	case op.Discard:
		return fork, "the former data was overwritten"
	}
	if !op.keepsFormerData() {
		fork.Aside = op.Aside
	}
	return fork, "the former data is in " + op.Aside
}

// saveFinished stores the state without an operation, and waits until status shows that.
func (m *Manager) saveFinished(ctx context.Context, run *ops.Run, state restoreState, rev int64) error {
	if err := m.saveState(ctx, state, rev); err != nil {
		return err
	}
	run.IfAborted("")
	awaitStatusCleared(ctx, m.n)
	return nil
}

// deletePatroniKeys returns etcd operations that delete Patroni's state of another timeline, which would prevent any promotion.
func deletePatroniKeys(n *node.Node, keys ...string) (ops []clientv3.Op) {
	for _, key := range keys {
		ops = append(ops, clientv3.OpDelete(patroni.Prefix(n.Config.Cluster)+key))
	}
	return ops
}

func formatLastCommit(at time.Time) string {
	if at.IsZero() {
		return ""
	}
	return ", last commit at " + formatTime(at)
}

// haltReplicas stops all failover candidates before the primary stops.
func haltReplicas(ctx context.Context, n *node.Node, run *ops.Run, op operation) error {
	for _, m := range n.World().Members {
		if m.Role != cluster.RoleData || m.Name == op.Node || !op.needs(m.Name) {
			continue
		}
		run.Report("%s: stopping PostgreSQL", m.Name)
		if _, err := HaltTask.RunOn(ctx, n, m, node.None{}); err != nil {
			return wrapNodeError(m.Name, err)
		}
	}
	if op.Undo {
		return nil // an undo uses the former data
	}
	l, err := n.Leadership(ctx)
	switch {
	case err != nil:
		return err
	case op.Rescue != nil && l.Serving() != "":
		return cluster.Errorf(cluster.CodeConflict, "%s has become the primary: see pgha status", l.Serving())
	case op.Rescue != nil:
	case l.Record.Owner != op.Node:
		return cluster.Errorf(cluster.CodeConflict, "%s is no longer the primary: repeat the command", op.Node)
	case l.Serving() == "" && op.Target.IsLatest():
		return cluster.Errorf(cluster.CodeConflict,
			"the primary %s has failed, and the last commits may be only on its disk: see pgha status", op.Node)
	}
	return nil
}

// rebuildOn stops the primary and builds the restored data next to its data.
func (m *Manager) rebuildOn(ctx context.Context, n *node.Node, run *ops.Run, member cluster.Member, op *operation) (out Result, err error) {
	run.Report("%s: stopping PostgreSQL; the outage begins", member.Name)
	halted, err := HaltTask.RunOn(ctx, n, member, node.None{})
	if err != nil {
		return out, err
	}
	op.Stopped, op.StoppedTimeline = halted.At, halted.Timeline
	op.SegmentSize, op.CleanShutdown = halted.SegmentSize, halted.Clean
	switch {
	case op.Rescue != nil:
		run.Report("%s: restoring from the repository", member.Name)
	case op.Discard:
		run.Report("%s: archiving the remaining WAL", member.Name)
	case op.FromRepo:
		run.Report("%s: recovering the state before the last restore from the repository, "+
			"because the former data is deleted or unusable", member.Name)
	case op.Undo:
		run.Report("%s: starting the former data on a new timeline", member.Name)
	default:
		run.Report("%s: archiving the last WAL and completing the restore to %s", member.Name, op.To)
	}
	return runRebuild(ctx, n, run, member)
}

func runRebuild(ctx context.Context, n *node.Node, run *ops.Run, member cluster.Member) (Result, error) {
	return withNodeProgress(ctx, n, run, member, func() (Result, error) { return RebuildTask.RunOn(ctx, n, member, node.None{}) })
}

// abort cancels an operation that has not moved any data, or whose node was removed from the cluster, and restarts PostgreSQL on
// the unchanged data. It runs even if ctx is canceled.
func (m *Manager) abort(ctx context.Context, n *node.Node, run *ops.Run, nodeRemoved bool) error {
	ctx, cancel := n.WhileWorking(context.WithoutCancel(ctx), abortTimeout)
	defer cancel()
	state, rev, err := m.state.FetchWithRetry(ctx)
	if err != nil {
		return err
	}
	if state.Current == nil {
		return nil
	}
	op := *state.Current
	if op.Phase != phaseStopReplicas && op.Phase != phaseRestore && !nodeRemoved {
		return nil
	}
	var extraOps []clientv3.Op
	if nodeRemoved && !state.status().Serves { // the replicas stopped earlier and are not in sync
		extraOps = deletePatroniKeys(n, patroni.KeyStatus, patroni.KeySync, patroni.KeyFailover, patroni.KeyHistory)
	}
	state = state.afterAbort()
	if err := m.saveState(ctx, state, rev, extraOps...); err != nil {
		return err
	}
	if op.Rescue != nil { // no primary will return
		n.Event(api.EventRecovery, "", run.Actor(), "%s was cancelled", op)
		run.IfAborted("the restore has changed nothing")
		return nil
	}
	run.Report("rolling back: PostgreSQL restarts with its data unchanged")
	n.Event(api.EventRecovery, "", run.Actor(), "%s was cancelled: PostgreSQL resumes with its data unchanged", op)
	run.IfAborted("PostgreSQL restarts with its data unchanged: pgha status")
	err = poll.Report(ctx, run, time.Second, "wait for the primary", func(ctx context.Context) (string, bool, error) {
		l, err := n.Leadership(ctx)
		return "", err == nil && l.Serving() != "", nil
	})
	if err == nil {
		run.IfAborted("the database is unchanged")
	}
	return err
}

// awaitPrimary waits until the named node serves clients.
func awaitPrimary(ctx context.Context, n *node.Node, run *ops.Run, name string) error {
	wake, since := switchover.NewPatroniWaker(n), time.Now()
	return poll.Report(ctx, run, 200*time.Millisecond, "wait for PostgreSQL on "+name, func(ctx context.Context) (string, bool, error) {
		// A former owner can reopen its gate just before its PostgreSQL is promoted.
		if m, err := n.Primary(ctx); err == nil && m.Name == name && n.PostgresReport(ctx, m.Addr, m.Ports.Patroni).Role == api.Primary {
			return "", true, nil
		}
		wake(ctx, name)
		if time.Since(since) > time.Minute {
			return "for PostgreSQL on " + name + " longer than expected: see pgha logs patroni there", false, nil
		}
		return "for PostgreSQL to start on " + name, false, nil
	})
}

// finish archives the new timeline and waits for the replicas to follow it.
func (m *Manager) finish(ctx context.Context, n *node.Node, run *ops.Run, op operation) (api.Restored, error) {
	out := api.Restored{Node: op.Node, To: op.To, Newest: op.Newest,
		Aside: filepath.Join(filepath.Dir(filepath.Clean(n.Config.Postgres.DataDir)), op.Aside), Until: op.Stopped.Add(formerDataTTL)}
	run.IfAborted("the database accepts writes, but its new timeline is not archived yet: repeat %s", op.resumeCommand())
	primary, err := n.Primary(ctx) // a failover may have come before a resumption
	if err != nil {
		return out, errors.Join(ops.ErrNotReady, err)
	}
	run.Report("%s: archiving the new timeline", primary.Name)
	if err := archiveWALOn(ctx, n, primary.Name); err != nil && !errors.Is(err, errWALDiscarded) { // backups may be off by now
		return out, fmt.Errorf("archive the new timeline: %w", err)
	}
	s, err := TimelineArchivedTask.RunOn(ctx, n, primary, node.None{})
	if err != nil {
		return out, wrapNodeError(primary.Name, err)
	}
	out.Timeline = s.Timeline
	if !s.Archived {
		return out, fmt.Errorf("the history file of timeline %d is not archived: see pgha logs postgres on %s", s.Timeline, primary.Name)
	}
	run.IfAborted("the database accepts writes, but the replicas do not follow yet: pgha status")
	for _, other := range n.World().Members {
		if other.Role != cluster.RoleData || other.Name == primary.Name {
			continue
		}
		if !op.willFollow(ctx, n, other) {
			run.Report("%s does not replicate yet: see pgha status", other.Name)
			continue
		}
		waitCtx, cancel := context.WithTimeoutCause(ctx, replicaFollowTimeout, fmt.Errorf("not within %s", replicaFollowTimeout))
		err := ops.Yielding(ctx, run, func() error {
			return switchover.WaitFollowing(waitCtx, n, run, n.World().Settings.Async, other.Name, primary.Name)
		})
		cancel()
		if ctx.Err() != nil {
			return out, err
		}
		if err != nil {
			run.Report("%s is not replicating yet. A running rebuild continues automatically; otherwise run pgha reinit %s: "+
				"see pgha status", other.Name, other.Name)
		}
	}
	if backupsEnabled(n) {
		run.Report("a full backup follows automatically")
	}
	if op.Discard || op.WasEmpty {
		out.Aside, out.Until = "", time.Time{}
		return out, nil
	}
	if op.keepsFormerData() {
		out.Until = time.Time{}
		run.Report("the former data is in %s on %s, and may have newer commits; pgha never deletes it", out.Aside, op.Node)
		return out, nil
	}
	run.Report("the former data is in %s on %s; it is deleted at %s, or earlier if disk space runs low", out.Aside, op.Node, formatTime(out.Until))
	if !op.Undo && op.Rescue == nil {
		run.Report("until then pgha restore undo goes back to it")
	}
	return out, nil
}
