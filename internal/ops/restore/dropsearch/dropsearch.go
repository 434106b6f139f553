package dropsearch

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/base/diskuse"
	"pgha/internal/base/fsx"
	"pgha/internal/base/pgsession"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/restore/archivewal"
	"pgha/internal/ops/restore/engine"
	"pgha/internal/ops/restore/locate"
	"pgha/internal/ops/restore/message"
	"pgha/internal/ops/restore/planner"
	"pgha/internal/ops/restore/selection"
	"pgha/internal/ops/restore/target"
	"pgha/internal/ops/restore/worker"
	"pgha/internal/pg/pgbackrest"
	"pgha/internal/pg/postgres/drops"
)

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

func searchStart(n *node.Node, req api.DropsRequest) (time.Time, error) {
	t, err := target.Parse(req.Since, n.Clock().Correct(time.Now()), time.Local)
	if err == nil && t.At.IsZero() {
		err = cluster.Errorf(cluster.CodeBadRequest, `--since needs a time, such as "2 days ago"`)
	}
	return t.At, cmp.Or(err, target.CheckTableName(req.Name))
}

func planFind(_ context.Context, n *node.Node, req api.DropsRequest) (api.Plan, error) {
	since, err := searchStart(n, req)
	return api.Plan{Title: "Find dropped and truncated tables",
		Steps: []string{"The WAL archived since " + message.Time(since) + " is read."}}, err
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
	primary, err := n.Primary(ctx)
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
	if err := s.readPrimary(ctx, n, primary); err != nil {
		return out, err
	}
	if err := f.disk.AdmitScratch(int64(s.segmentSize), diskuse.Low); err != nil { // one WAL file at a time
		return out, err
	}
	archivewal.OrWarn(ctx, n, primary.Name, run)
	repositories := append([]selection.Repository{current}, f.planner.FormerRepositories()...)
	// The scanner knows all names only after a checkpoint.
	files, err := s.list(ctx, repositories, out.Since.Add(-2*s.checkpointInterval))
	if err == nil {
		// The restore check's directory is unused now, and a daemon removes it at startup.
		err = s.scan(ctx, f.disk.Workspace(worker.CheckName), files)
	}
	out.Drops = s.scanner.Drops()
	if len(out.Drops) > 0 && s.scanner.HasWrongTimes(worker.Now(f.n), locate.MaxDisorder) {
		run.Report("the primary's clock was wrong or was stepped in that period: restore to the positions, not to the times")
		timeline := files[slices.Max(slices.Collect(maps.Keys(files)))].Timeline
		for i, lsn := range s.scanner.Positions() {
			out.Drops[i].Position = target.Position{LSN: lsn, Timeline: timeline}.String()
		}
	}
	return out, claim.Explain(message.AsRefusal(err))
}

type dropSearch struct {
	selection.Recorder
	run                *ops.Run
	scanner            *drops.Scanner
	major              int
	segmentSize        uint64
	checkpointInterval time.Duration
}

func (s *dropSearch) readPrimary(ctx context.Context, n *node.Node, primary cluster.Member) error {
	conn, err := n.ConnectPostgres(ctx, primary, "postgres")
	if err != nil {
		return err
	}
	var databases []string
	err = conn.QueryRow(ctx, `
		SELECT array_agg(datname), pg_size_bytes(current_setting('wal_segment_size')), current_setting('checkpoint_timeout')::interval
		FROM pg_database WHERE `+pgsession.Connectable).Scan(&databases, &s.segmentSize, &s.checkpointInterval)
	if err := errors.Join(err, conn.Close(ctx)); err != nil {
		return err
	}
	for _, database := range databases {
		conn, err := n.ConnectPostgres(ctx, primary, database)
		if err == nil {
			err = errors.Join(s.scanner.LoadCatalog(ctx, conn), conn.Close(ctx))
		}
		if err != nil {
			return fmt.Errorf("read the schemas of database %q: %w", database, err)
		}
	}
	return nil
}

// list reads the repositories, the newest first, until one goes back far enough.
func (s *dropSearch) list(ctx context.Context, repositories []selection.Repository, since time.Time) (files selection.WALFiles, err error) {
	files = selection.WALFiles{}
	for _, e := range repositories {
		info, problem := e.Info(ctx)
		err = cmp.Or(err, problem)
		usable, _ := selection.SplitByMajor(info.Backups, s.major)
		for _, repo := range info.Repos {
			backups := slices.DeleteFunc(slices.Clone(usable), func(b pgbackrest.Backup) bool { return b.Repo != repo.Number })
			err = cmp.Or(err, repo.Problem)
			if len(backups) == 0 {
				continue
			}
			newest := backups[len(backups)-1:]
			a, problem := e.Archive(ctx, repo.Number, newest[0].Archive)
			err = cmp.Or(err, problem)
			files.Add(e, repo.Number, a, a.NewestTimeline(newest), s.segmentSize, since)
		}
		if len(info.Backups) > 0 && info.Backups[0].Start.Before(since) {
			break
		}
	}
	if err != nil && len(files) > 0 {
		s.run.Report("a repository cannot be read, so the list may be incomplete: %s", err)
	}
	if len(files) == 0 {
		return nil, cmp.Or(err, errors.New("no WAL was archived in that period: see pgha backup"))
	}
	return files, nil
}

// maxUnreadableWAL is the number of damaged files that a search skips. More suggest that the repository has failed.
const maxUnreadableWAL = 3

func (s *dropSearch) scan(ctx context.Context, p engine.Workspace, files selection.WALFiles) (err error) {
	if err := cmp.Or(p.Clear(ctx), p.Mkdir(p.Dir)); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, fsx.RemoveAll(p.Dir)) }()
	positions, path := slices.Sorted(maps.Keys(files)), filepath.Join(p.Dir, "wal")
	var reported time.Time
	var unreadable int
	for i, position := range positions {
		f := files[position]
		if time.Since(reported) > ops.ProgressInterval {
			s.run.Report("reading WAL file %d of %d", i+1, len(files))
			reported = time.Now()
		}
		if i > 0 && position != positions[i-1]+1 {
			s.run.Report("WAL is missing before %s: the list may be incomplete", f)
		}
		if err := f.Repository.Get(ctx, f.Repo, f.String(), path); err != nil {
			s.Record(ctx, pgbackrest.EvidenceIn(err)...)
			if unreadable++; unreadable > maxUnreadableWAL || ctx.Err() != nil {
				return err
			}
			s.run.Report("the WAL file %s cannot be read, so the list may be incomplete: %s", f, err)
			continue
		}
		file, err := fsx.Open(path)
		if err == nil {
			err = errors.Join(s.scanner.Read(file), file.Close())
		}
		if err != nil {
			return fmt.Errorf("read WAL file %s: %w", f, err)
		}
	}
	return nil
}
