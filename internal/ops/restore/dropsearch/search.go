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

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/fsx"
	"pgha/internal/base/pgsession"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/restore/engine"
	"pgha/internal/ops/restore/selection"
	"pgha/internal/pg/pgbackrest"
	"pgha/internal/pg/postgres/drops"
)

// dropSearch is the state of one search.
type dropSearch struct {
	selection.Recorder
	run                *ops.Run
	scanner            *drops.Scanner
	major              int
	segmentSize        uint64 // from the primary, or else from the backups
	checkpointInterval time.Duration
}

// connectPrimary also fails for a lost primary that etcd still names.
func connectPrimary(ctx context.Context, n *node.Node) (cluster.Member, *pgx.Conn, error) {
	primary, err := n.Primary(ctx)
	if err != nil {
		return primary, nil, err
	}
	conn, err := n.ConnectPostgres(ctx, primary, "postgres")
	return primary, conn, err
}

// readPrimary reads the WAL settings through conn and closes it. It gives the scanner the present catalog of each database.
func (s *dropSearch) readPrimary(ctx context.Context, n *node.Node, primary cluster.Member, conn *pgx.Conn) error {
	var databases []string
	err := conn.QueryRow(ctx, `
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
			s.segmentSize = cmp.Or(s.segmentSize, pgbackrest.SegmentSize(backups))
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
		s.run.Report("warning: a repository cannot be read, so the list may be incomplete: %s", err)
	}
	if len(files) == 0 {
		return nil, cmp.Or(err, errors.New("no WAL was archived in that period: see pgha backup"))
	}
	return files, nil
}

// maxUnreadableWAL is the number of damaged files that a search skips. More suggest that the repository has failed.
const maxUnreadableWAL = 3

// scan fetches each file into the workspace and passes it to the scanner. It reports gaps and skips a few unreadable files.
func (s *dropSearch) scan(ctx context.Context, w engine.Workspace, files selection.WALFiles) (err error) {
	if err := cmp.Or(w.Clear(ctx), w.Mkdir(w.Dir)); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, fsx.RemoveAll(w.Dir)) }()
	positions, path := slices.Sorted(maps.Keys(files)), filepath.Join(w.Dir, "wal")
	var reported time.Time
	var unreadable int
	for i, position := range positions {
		f := files[position]
		if time.Since(reported) > ops.ProgressInterval {
			s.run.Report("reading WAL file %d of %d", i+1, len(files))
			reported = time.Now()
		}
		if i > 0 && position != positions[i-1]+1 {
			s.run.Report("warning: WAL is missing before %s: the list may be incomplete", f)
		}
		if err := f.Repository.Get(ctx, f.Repo, f.String(), path); err != nil {
			s.Record(ctx, pgbackrest.EvidenceIn(err)...)
			if unreadable++; unreadable > maxUnreadableWAL || ctx.Err() != nil {
				return err
			}
			s.run.Report("warning: the WAL file %s cannot be read, so the list may be incomplete: %s", f, err)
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
