package check

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"time"

	"pgha/api"
	"pgha/internal/base/diskuse"
	"pgha/internal/base/pace"
	"pgha/internal/node"
	"pgha/internal/ops/restore/engine"
	"pgha/internal/ops/restore/heartbeat"
	"pgha/internal/ops/restore/message"
	"pgha/internal/ops/restore/planner"
	"pgha/internal/ops/restore/selection"
	"pgha/internal/ops/restore/target"
	"pgha/internal/ops/restore/worker"
	"pgha/internal/pg/pgbackrest"
)

// Checker restores and examines a copy on this node.
type Checker struct {
	n       *node.Node
	jobs    *worker.Jobs
	disk    *worker.Disk
	planner *planner.Planner
}

// NewChecker returns a node's Checker.
func NewChecker(n *node.Node, jobs *worker.Jobs, disk *worker.Disk, planner *planner.Planner) *Checker {
	return &Checker{n: n, jobs: jobs, disk: disk, planner: planner}
}

// RegisterTasks registers the handler of [Task].
func (ch *Checker) RegisterTasks() { Task.Register(ch.n, ch.check) }

// Endpoint returns the route that answers with the last check.
func (ch *Checker) Endpoint() node.Endpoint {
	return node.Operator.Allow("GET "+api.PathRestoreCheck, func(w http.ResponseWriter, req *http.Request) {
		c, err := Last(req.Context(), ch.n)
		api.Reply(w, c, err)
	})
}

// check serves [Task].
func (ch *Checker) check(ctx context.Context, req Request) (api.RestoreCheck, error) {
	ctx, release, err := ch.jobs.BeginIdle(ctx, worker.CheckJobName)
	if err != nil {
		return api.RestoreCheck{}, err
	}
	defer release()
	ctx, claim, err := worker.ClaimForScratch(ctx, ch.n, worker.CheckJobName)
	if err != nil {
		return api.RestoreCheck{}, err
	}
	defer claim.Release()
	share := pace.Manual
	if req.Routine {
		share = pace.Scheduled
	}
	c, err := ch.checkCopy(ctx, claim, share)
	return c, cmp.Or(claim.Err(), context.Cause(ctx), err) // a copy that was given up says nothing about the backups
}

// checkCopy restores and verifies the latest state. Without room for it, it only verifies the repository's files.
func (ch *Checker) checkCopy(ctx context.Context, claim *node.Claim, share pace.Share) (api.RestoreCheck, error) {
	c := api.RestoreCheck{Node: ch.n.Config.Name, Started: worker.Now(ch.n).UTC().Truncate(time.Second)}
	e, err := ch.planner.Repository()
	if err != nil {
		return c, err
	}
	primaryTime := ch.primaryTime(ctx) // read before the plan, because a paced replay ends at the WAL that the plan has seen
	plan, err := ch.planner.Plan(ctx, target.Latest())
	if status := ch.n.World().Backups; err != nil && status != nil && status.LastFull == nil && !status.Away {
		return c, message.AsRefusal(err) // before the first backup, a failed check would be a false alarm
	}
	if err != nil {
		return Conclude(ctx, c, message.AsRefusal(err))
	}
	c.Backup, c.Size = plan.First().Label, plan.First().Size
	ctx, stop := ch.n.PaceWork(ctx, share.For(c.Size))
	defer stop()
	start := time.Now()
	if spaceErr := ch.disk.AdmitScratch(c.Size, diskuse.Roomy); spaceErr != nil {
		c.FilesOnly = spaceErr.Error()
		err := e.Verify(ctx, plan.First().Repo)
		plan.Record(ctx, pgbackrest.EvidenceIn(err)...)
		c.Read = time.Since(start)
		return Conclude(ctx, c, message.AsRefusal(err))
	}
	s, err := ch.disk.Workspace(worker.CheckName).RestoreScratch(ctx, plan, false, ch.jobs.TrackCopy(claim))
	if errors.As(err, new(engine.LateTablespaceError)) {
		return c, err // the backups are intact; check after the next backup
	}
	if err != nil {
		return Conclude(ctx, c, message.AsRefusal(err))
	}
	c.Backup, c.Duration = s.From.Label, time.Since(start)
	rested := pace.Rested(ctx)
	c, err = checkIntegrity(ctx, s.Server, c, primaryTime)
	c.Duration -= rested // the duration predicts a real restore, which is not paced
	c.Warning = s.From.SuspectWarning()
	if c.Damaged {
		ch.recordFailedCheck(ctx, s.From)
	}
	if s.Skipped != "" {
		c.Problem = message.JoinWarnings(c.Problem, s.Skipped+": see pgha backup list, and make a new one with pgha backup now --full")
	}
	ch.n.Problem(api.CodeScratchServers, s.Destroy(context.WithoutCancel(ctx)))
	return c, err
}

// checkIntegrity applies [Server.Verify], which may stop the server.
func checkIntegrity(ctx context.Context, s *engine.Server, c api.RestoreCheck, primaryTime time.Time) (api.RestoreCheck, error) {
	return Server{
		DataDir: s.DataDir(), SocketDir: s.SocketDir(), Port: engine.Port, Tools: s.Tools(), Exited: s.Exited,
		Connect: s.Connect, PrimaryTime: primaryTime,
		LastHeartbeat: func(ctx context.Context) (time.Time, error) { return heartbeat.Last(ctx, s.Connect) },
		// pg_checksums fails on the link of a dropped tablespace.
		Stop: func(ctx context.Context) error { return errors.Join(s.ShutDown(ctx), s.UnlockTablespaces()) },
	}.Verify(ctx, c)
}

// primaryTime reads the primary's clock; zero if the primary does not answer.
func (ch *Checker) primaryTime(ctx context.Context) (now time.Time) {
	ctx, cancel := context.WithTimeout(ctx, heartbeat.Timeout)
	defer cancel()
	conn, err := ch.n.ConnectPrimary(ctx, "postgres")
	if err != nil {
		return now
	}
	defer func() { _ = conn.Close(ctx) }()
	_ = conn.QueryRow(ctx, "SELECT clock_timestamp()").Scan(&now)
	return now
}

// recordFailedCheck marks as suspect the backups that the damaged backup's node has made since the last successful check.
// A backup from before that check is not at fault: in that case the damage has come with the WAL.
func (ch *Checker) recordFailedCheck(ctx context.Context, from selection.Candidate) {
	var passed time.Time
	if status := ch.n.World().Backups; status != nil {
		passed = status.Check.Whole()
	}
	ch.planner.RecordEvidence(ctx, pgbackrest.Evidence{pgbackrest.SuspectPeriod(pgbackrest.FailedCheck, from.Source, passed)})
}
