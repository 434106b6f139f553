package rolling

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/integrity"
	"pgha/internal/ops/switchover"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres"
	"pgha/internal/pg/sqladmin"
)

// copyProgressInterval is the minimum time between progress messages.
const copyProgressInterval = 3 * time.Second

// decideReinit returns an error if a node's data cannot be replaced.
func decideReinit(o switchover.Observation, name string) error {
	m, known := o.Member(name)
	byRole := askToReplace(o, api.DataState{}, api.ReinitRequest{Node: name}).Refusal()
	switch {
	case !known:
		return node.UnknownNodeError(name, switchover.Names(o.Members))
	case m.Role == cluster.RoleWitness:
		return cluster.Errorf(cluster.CodeBadRequest, "%s is a witness and has no PostgreSQL: name a data node", name)
	case byRole != nil:
		return byRole
	case !m.Reachable:
		return cluster.Errorf(cluster.CodeConflict, "the daemon on %s does not answer: bring it back first", name)
	case o.Paused:
		return cluster.Errorf(cluster.CodeConflict, "automatic failover is paused, and Patroni copies nothing meanwhile: pgha resume first")
	case o.PendingRequest != "":
		return cluster.Errorf(cluster.CodeConflict, "Patroni already has a request for %s: wait until it finishes", o.PendingRequest)
	}
	return nil
}

// copySource is the primary from which a replica is reinitialized.
type copySource struct {
	switchover.Observation
	primary cluster.Member
	conn    *pgx.Conn
	bytes   int64 // total database size
}

// checkReinit observes the cluster, and returns an error unless the node may copy the primary.
func checkReinit(ctx context.Context, n *node.Node, req api.ReinitRequest) (switchover.Observation, error) {
	o, _, err := switchover.Observe(ctx, n)
	if err != nil {
		return o, err
	}
	if err := decideReinit(o, req.Node); err != nil {
		return o, err
	}
	if err := askToReplace(o, n.World().Data[o.Leader], req).Refusal(); err != nil {
		return o, err
	}
	if err := decideVerifiable(o, req); err != nil {
		return o, err
	}
	return o, requireCopy(ctx, n, o.Leader, req.Node)
}

// requireCopy fails if a copy is known to fail, or not to start.
func requireCopy(ctx context.Context, n *node.Node, source string, targets ...string) error {
	if err := n.RequireReady(ctx, node.StepSendCopy, source); err != nil {
		return err
	}
	return n.RequireReady(ctx, node.StepReceiveCopy, targets...)
}

// openCopySource checks that a node can be reinitialized and connects to the primary. The caller must close the result.
func openCopySource(ctx context.Context, n *node.Node, req api.ReinitRequest) (s copySource, err error) {
	s.Observation, err = checkReinit(ctx, n, req)
	if err != nil {
		return s, err
	}
	s.primary, err = n.Member(s.Leader)
	if err != nil {
		return s, err
	}
	s.conn, err = n.ConnectPostgres(ctx, s.primary, "postgres")
	if err != nil {
		return s, fmt.Errorf("connect to the primary %s: %w", s.Leader, err)
	}
	s.bytes, err = sqladmin.Size(ctx, s.conn)
	if err == nil {
		err = s.requireTablespaces(ctx, n, req.Node)
	}
	if err != nil {
		s.close(ctx)
	}
	return s, err
}

// inspect reports the progress of the copy to m. It replaces a session that a pause of the network has ended.
func (s *copySource) inspect(ctx context.Context, n *node.Node, m cluster.Member, progress *copyProgress) error {
	ctx, cancel := context.WithTimeout(ctx, n.TimeoutFor(s.Leader, 10*time.Second))
	defer cancel()
	if s.conn.IsClosed() {
		conn, err := n.ConnectPostgres(ctx, s.primary, "postgres")
		if err != nil {
			return err
		}
		s.conn = conn
	}
	progress.report(ctx, s.conn, m)
	// The old slot may have been invalidated, which makes it useless to the copy.
	slot := patroni.SlotName(m.Name)
	if _, err := postgres.DropLostSlots(ctx, s.conn, []string{slot}); err != nil {
		return err
	}
	// The primary's daemon learns of the copy only after seconds, in which the slot's former position can exceed the limit.
	return postgres.AdvanceSlotWithCopy(ctx, s.conn, slot, m.Addr)
}

func (s *copySource) close(ctx context.Context) { _ = s.conn.Close(context.WithoutCancel(ctx)) }

// reinit replaces a replica's data by a copy of the primary's.
func reinit(ctx context.Context, n *node.Node, op *ops.Run, req api.ReinitRequest) (api.ReinitResult, error) {
	from, err := checkReinit(ctx, n, req)
	if err != nil {
		return api.ReinitResult{}, err
	}
	if req.Discard {
		if err := verifySource(ctx, n, op, from, req); err != nil {
			return api.ReinitResult{}, err
		}
	}
	return copyPrimary(ctx, n, op, from.Leader, req)
}

// copyPrimary replaces the data, if the node that the caller has checked is still the primary.
func copyPrimary(ctx context.Context, n *node.Node, op *ops.Run, checked string, req api.ReinitRequest) (api.ReinitResult, error) {
	from, err := openCopySource(ctx, n, req)
	if err != nil {
		return api.ReinitResult{}, err
	}
	defer from.close(ctx)
	if from.Leader != checked {
		return api.ReinitResult{}, primaryChangedError(checked)
	}
	m, err := n.Member(req.Node)
	if err != nil {
		return api.ReinitResult{}, err
	}
	r := api.ReinitResult{Node: req.Node, From: from.Leader, Bytes: from.bytes}
	before, patroniErr := n.PatroniStatus(ctx, m) // Patroni itself may be broken
	switch {
	case req.Discard && patroniErr != nil: // for example, kept stopped because the disk is full
		op.Report("%s: its Patroni does not answer; stopping PostgreSQL and deleting its data", req.Node)
		op.IfAborted("the data of %s may be deleted in part: repeat the same command", req.Node)
		if _, err := DiscardTask.RunOn(ctx, n, m, DiscardRequest{Primary: from.Leader}); err != nil {
			return api.ReinitResult{}, err
		}
	case req.Discard:
		op.Report("%s: deleting its data", req.Node)
		op.IfAborted("Patroni on %s was asked to delete its data and copy from %s, and continues in the background: pgha status", req.Node, from.Leader)
		if err := n.Patroni(m).Reinitialize(ctx, true); err != nil {
			return api.ReinitResult{}, fmt.Errorf("reinitialize %s: %w", req.Node, err)
		}
	default:
		op.Report("%s: stopping PostgreSQL and moving any data aside", req.Node)
		op.IfAborted("%s may have stopped; it restarts automatically, with its old data or a rebuild: pgha status", req.Node)
		a, err := SetAsideTask.RunOn(ctx, n, m, newSetAsideRequest(from, n.World().Data[from.Leader], req))
		if err != nil {
			return api.ReinitResult{}, err
		}
		r.Aside = a.Path
		if r.Aside != "" {
			op.Report("%s: the old data is in %s", req.Node, r.Aside)
		}
	}
	n.Event(api.EventRecovery, req.Node, op.Actor(), "its data is rebuilt from %s (%s)%s",
		from.Leader, config.FormatBytes(uint64(r.Bytes)), oldDataSuffix(r.Aside))
	op.IfAborted("%s keeps trying in the background to become a replica of %s: pgha status; %s",
		req.Node, from.Leader, describeOldData(r.Aside))
	op.NeedsNodes(req.Node)
	op.SaveResumePoint(r)
	err = followCopy(ctx, n, op, req.Node, func(ctx context.Context) error {
		if err := watchCopy(ctx, n, op, &from, m, before.PostmasterStart); err != nil {
			return err
		}
		if err := integrity.RecordCopy(ctx, n, req.Node, from.Leader); err != nil {
			return err
		}
		return switchover.WaitFollowing(ctx, n, op, from.Async, req.Node, from.Leader)
	})
	if err != nil {
		return api.ReinitResult{}, err
	}
	switch doubt := askToReplace(from.Observation, n.World().Data[from.Leader], req).Reason; {
	case r.Aside == "":
	case doubt != "":
		op.Report("keep the old data in %s on %s, because %s: see pgha help kept-data", r.Aside, req.Node, doubt)
	default:
		op.Report("remove the old data when you are sure: rm -r %s on %s", r.Aside, req.Node)
	}
	return r, nil
}

// newSetAsideRequest has the old data marked if there is a reason to keep it, so that no later remedy offers to delete it.
func newSetAsideRequest(from copySource, primary api.DataState, req api.ReinitRequest) SetAsideRequest {
	target, _ := from.Member(req.Node)
	hasDoubt := askToReplace(from.Observation, primary, req).Reason != ""
	return SetAsideRequest{Bytes: uint64(from.bytes), Primary: from.Leader, Keep: hasDoubt && target.Version == api.Version}
}

// followCopy runs a wait for the copy on a node. The wait gives way to a failover, and ends if the copy keeps failing.
func followCopy(ctx context.Context, n *node.Node, op *ops.Run, name string, wait func(context.Context) error) error {
	return ops.Yielding(ctx, op, func() error { return ops.WhileCopying(ctx, n, op, []string{name}, wait) })
}

func oldDataSuffix(path string) string {
	if path == "" {
		return ""
	}
	return "; the old data is in " + path
}

func describeOldData(path string) string {
	if path == "" {
		return "its old data was deleted"
	}
	return "its old data is in " + path
}

// progressThrottle limits the progress messages of a copy.
type progressThrottle struct {
	at   time.Time
	done int64
}

// allow reports whether to print progress: after one interval for a gain of 2%, or after ten for any gain.
func (p *progressThrottle) allow(now time.Time, done, total int64) bool {
	if done <= p.done || now.Sub(p.at) < copyProgressInterval || done-p.done < total/50 && now.Sub(p.at) < 10*copyProgressInterval {
		return false
	}
	p.at, p.done = now, done
	return true
}

// copyProgress reports how much of its data the primary has sent.
type copyProgress struct {
	run      *ops.Run
	throttle progressThrottle
}

func newCopyProgress(run *ops.Run) *copyProgress {
	return &copyProgress{run: run, throttle: progressThrottle{at: time.Now()}}
}

func (p *copyProgress) report(ctx context.Context, primary *pgx.Conn, m cluster.Member) {
	r, err := queryCopyProgress(ctx, primary, m)
	if err != nil {
		return // no copy runs
	}
	p.throttle.done = min(p.throttle.done, r.done) // Patroni may have started the copy again
	if p.throttle.allow(time.Now(), r.done, r.total) {
		line := fmt.Sprintf("%s: copied %s of %s", m.Name, config.FormatBytes(uint64(r.done)), config.FormatBytes(uint64(r.total)))
		part := float64(r.done) / float64(r.total)
		p.run.Progress(part, ops.EstimateRemaining(part, r.elapsed), line)
	}
}

// watchCopy reports progress until PostgreSQL has started with the rebuilt data.
func watchCopy(ctx context.Context, n *node.Node, steps *ops.Run, from *copySource, m cluster.Member, previousStart string) error {
	steps.Report("%s: copying the data of %s", m.Name, from.Leader)
	progress, state := newCopyProgress(steps), ""
	for {
		st, err := n.PatroniStatus(ctx, m)
		switch {
		case err != nil: // Patroni is still starting
		case st.PostmasterStart != "" && st.PostmasterStart != previousStart:
			steps.Report("%s: PostgreSQL has started with the rebuilt data", m.Name)
			return nil
		case st.State != state:
			state = st.State
			steps.Report("%s: %s", m.Name, state)
		}
		if err := from.inspect(ctx, n, m, progress); err != nil {
			n.Log.Debug("cannot look at the source of a copy", "node", m.Name, "err", err)
		}
		l, err := n.Leadership(ctx)
		if err == nil && l.Serving() != "" && l.Serving() != from.Leader {
			return fmt.Errorf("%s has taken over from %s, from which %s was copying: Patroni restarts the rebuild automatically, "+
				"see pgha status",
				l.Serving(), from.Leader, m.Name)
		}
		if !poll.Sleep(ctx, 300*time.Millisecond) {
			return fmt.Errorf("wait for the rebuild of %s: %w", m.Name, context.Cause(ctx))
		}
	}
}

// copyReading is the progress of a base backup.
type copyReading struct {
	done, total int64 // bytes
	elapsed     time.Duration
}

func queryCopyProgress(ctx context.Context, conn *pgx.Conn, m cluster.Member) (r copyReading, err error) {
	err = conn.QueryRow(ctx, `
SELECT b.backup_streamed, greatest(b.backup_total, b.backup_streamed), now() - a.backend_start
FROM pg_stat_progress_basebackup b JOIN pg_stat_activity a USING (pid) WHERE a.client_addr = $1::inet
ORDER BY a.backend_start DESC LIMIT 1`, m.Addr.String()).Scan(&r.done, &r.total, &r.elapsed)
	return r, err
}
