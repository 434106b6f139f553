package dropsearch

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/base/diskuse"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/restore/archivewal"
	"pgha/internal/ops/restore/locate"
	"pgha/internal/ops/restore/message"
	"pgha/internal/ops/restore/planner"
	"pgha/internal/ops/restore/selection"
	"pgha/internal/ops/restore/target"
	"pgha/internal/ops/restore/worker"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/postgres/drops"
)

// assumedCheckpointInterval stands for checkpoint_timeout without a primary. A value that is too high only makes the search read more.
const assumedCheckpointInterval = 30 * time.Minute

// Finder searches the archived WAL on this node.
type Finder struct {
	n       *node.Node
	jobs    *worker.Jobs
	disk    *worker.Disk
	planner *planner.Planner
}

// NewFinder returns a node's Finder.
func NewFinder(n *node.Node, jobs *worker.Jobs, disk *worker.Disk, planner *planner.Planner) *Finder {
	return &Finder{n: n, jobs: jobs, disk: disk, planner: planner}
}

// Operation returns the operation that finds dropped and truncated tables.
func (f *Finder) Operation() ops.Spec {
	return ops.Implement(api.OpRestoreFind, ops.DataNode|ops.Query, planFind, f.findDrops)
}

// searchStart validates the request, and returns the time from which the WAL is searched.
func searchStart(n *node.Node, req api.DropsRequest) (time.Time, error) {
	t, err := target.Parse(req.Since, n.Clock().Correct(time.Now()), time.Local)
	if err == nil && t.At.IsZero() {
		err = cluster.Errorf(cluster.CodeBadRequest, `--since needs a time, such as "2 days ago"`)
	}
	return t.At, cmp.Or(err, target.CheckTableName(req.Name))
}

func planFind(_ context.Context, n *node.Node, req api.DropsRequest) (api.Plan, error) {
	since, err := searchStart(n, req)
	p := api.Plan{Title: "Find dropped and truncated tables"}
	p.Steps = []string{"The WAL archived since " + message.Time(since) + " is read."}
	if req.Name != "" {
		p.Title += ", and the largest updates and deletions"
	}
	return p, err
}

func (f *Finder) findDrops(ctx context.Context, n *node.Node, run *ops.Run, req api.DropsRequest) (out api.Drops, err error) {
	out.Since, err = searchStart(n, req)
	if err != nil {
		return out, err
	}
	current, err := f.planner.Repository()
	if err != nil {
		return out, err
	}
	const job = "the search for dropped tables"
	ctx, release, err := f.jobs.Begin(ctx, job)
	if err != nil {
		return out, err
	}
	defer release()
	ctx, claim, err := worker.ClaimForScratch(ctx, f.n, job)
	if err != nil {
		return out, err
	}
	defer claim.Release()
	s := &dropSearch{run: run, major: n.Config.PGMajor(), scanner: drops.NewScanner(n.Config.PGMajor(), out.Since, req.Name)}
	s.Recorder = f.planner.RecordEvidence
	if primary, conn, absent := connectPrimary(ctx, n); absent != nil {
		if patroni.SystemID(n.Config.Postgres.DataDir) == "" { // pgBackRest fetches WAL only for a data directory
			return out, cluster.Errorf(cluster.CodeUnavailable, "no primary answers, and the search needs the file pg_control, which %s "+
				"has lost: run it on a node with data, or after pgha restore --to latest", n.Config.Name)
		}
		run.Report("warning: no primary answers, so the last minutes may be missing, and databases and schemas may be shown by their OIDs")
		n.Log.Info("searching for dropped tables without a primary", "err", absent)
		out.NoPrimary = true
		s.checkpointInterval = assumedCheckpointInterval
	} else {
		if err := s.readPrimary(ctx, n, primary, conn); err != nil {
			return out, err
		}
		archivewal.OrWarn(ctx, n, primary.Name, run)
	}
	repositories := append([]selection.Repository{current}, f.planner.FormerRepositories()...)
	// Begin two checkpoints early: the scanner knows all names only after it has read one.
	files, err := s.list(ctx, repositories, out.Since.Add(-2*s.checkpointInterval))
	if err == nil {
		err = f.disk.AdmitScratch(int64(s.segmentSize), diskuse.Low) // one WAL file at a time
	}
	if err == nil {
		// The restore check's directory is unused now, and a daemon removes it at startup.
		err = s.scan(ctx, f.disk.Workspace(worker.CheckName), files)
	}
	s.collect(&out, files, worker.Now(f.n))
	return out, claim.Explain(message.AsRefusal(err))
}

// collect adds what the scanner has found to out.
func (s *dropSearch) collect(out *api.Drops, files selection.WALFiles, now time.Time) {
	changes, complete := s.scanner.RowChanges()
	out.Drops, out.Changes = s.scanner.Drops(), changes
	if !complete {
		s.run.Report("warning: there were too many subtransactions or tables to count all changed rows")
	}
	if len(out.Drops)+len(out.Changes) == 0 || !s.scanner.HasWrongTimes(now, locate.MaxDisorder) {
		return
	}
	s.run.Report("warning: the primary's clock was wrong or was stepped in that period: restore to the positions, not to the times")
	timeline := files[slices.Max(slices.Collect(maps.Keys(files)))].Timeline
	for i, lsn := range s.scanner.Positions() {
		out.Drops[i].Position = target.Position{LSN: lsn, Timeline: timeline}.String()
	}
	for i, change := range out.Changes {
		out.Changes[i].Position = target.Position{LSN: change.LSN, Timeline: timeline}.String()
	}
}
