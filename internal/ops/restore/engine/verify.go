package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"pgha/internal/base/fsx"
	"pgha/internal/base/pgsession"
	"pgha/internal/base/wal"
	"pgha/internal/model/cluster"
	"pgha/internal/ops/restore/datadirs"
	"pgha/internal/ops/restore/external"
	"pgha/internal/ops/restore/heartbeat"
	"pgha/internal/ops/restore/message"
	"pgha/internal/ops/restore/selection"
	"pgha/internal/ops/restore/target"
)

// verify checks that a recovery has reached its target, and that every database accepts a session and has the files of its
// relations. unreadable describes the databases that fail; the result's warning includes that text.
func (s *Server) verify(ctx context.Context, plan selection.Plan, c selection.Candidate) (out Result, unreadable string, err error) {
	out.Newest = s.lastCommit
	end := recoveryEnd{point: logTime(pointReachedRE, s.readLogTail())}
	out.Timeline, end.position, err = s.newTimeline(ctx)
	if err != nil {
		return out, "", err
	}
	end.lastCommit = out.Newest
	out.Warning, err = decideReached(plan, c, end)
	if err != nil {
		return out, "", err
	}
	names, err := s.Databases(ctx)
	if err != nil {
		return out, "", err
	}
	out.Databases = len(names)
	for _, name := range names {
		size, err := s.checkFiles(ctx, name)
		if err != nil {
			unreadable = message.JoinWarnings(unreadable, fmt.Sprintf("database %q cannot be read: %s", name, err))
		}
		out.Size += size
	}
	dropped, err := s.halfDropped(ctx)
	for _, name := range dropped {
		out.Warning = message.JoinWarnings(out.Warning, name+" was already being dropped and is unusable: to get it back, choose an earlier time")
	}
	out.Warning = message.JoinWarnings(out.Warning, unreadable)
	return out, unreadable, err
}

func errUnreadable(problem string) error {
	return cluster.Errorf(cluster.CodeConflict, "the restored data is not used, because %s. With --beside you can read the rest", problem)
}

var pointReachedRE = regexp.MustCompile(`recovery stopping at restore point .*, time (\S+ \S+)`)

// recoveryEnd is where a recovery stopped.
type recoveryEnd struct {
	position   uint64
	lastCommit time.Time // zero: none since the backup
	point      time.Time // of the restore point that it stopped at
}

// decideReached refuses a recovery that ended in the state of another time. PostgreSQL reports success after an invalid
// WAL record, and at the first restore point of a name.
func decideReached(plan selection.Plan, c selection.Candidate, end recoveryEnd) (warning string, err error) {
	switch to := plan.To; {
	case to.Point != "":
		if !end.point.IsZero() && end.point.Before(plan.PointTime.Add(-time.Second)) {
			return "", cluster.Errorf(cluster.CodeConflict, "another restore point %q was created at %s: repeat with --to %q",
				to.Point, message.Time(end.point), target.Target{At: plan.PointTime})
		}
	case to.Position.IsSet(): // nothing to check: PostgreSQL fails unless it gets there
	case to.At.IsZero(): // the end of the timeline
		if end.position < c.WALEnd {
			refusal := cluster.Errorf(cluster.CodeConflict,
				"the replay ended before the end of the WAL%s: later WAL is damaged or missing. Choose an earlier time", message.LastCommit(end.lastCommit))
			return "", earlyEndError{refusal, end.position}
		}
	case !end.lastCommit.IsZero() && to.At.Sub(end.lastCommit) > heartbeat.MaxAge:
		warning = fmt.Sprintf("the repository has no commit between %s and %s: the cluster was down, its clock was stepped, or those commits were lost",
			message.Time(end.lastCommit), to)
	}
	return message.JoinWarnings(warning, c.DamageWarning(cmp.Or(end.lastCommit, plan.To.At))), nil
}

// newTimeline returns the timeline that the recovery has begun, and the WAL position where it begins.
func (s *Server) newTimeline(ctx context.Context) (timeline uint32, start uint64, err error) {
	names, err := s.QueryColumn(ctx, "SELECT pg_walfile_name(pg_current_wal_lsn())")
	if err != nil {
		return 0, 0, err
	}
	file, err := wal.ParseSegment(names[0])
	if err != nil {
		return 0, 0, err
	}
	text, err := fsx.ReadFile(datadirs.HistoryFile(s.DataDir(), file.Timeline))
	if err != nil {
		return 0, 0, fmt.Errorf("read where the recovery ended: %w", err)
	}
	fork, err := wal.ParseFork(text)
	return file.Timeline, fork.LSN, err
}

// relationFilesSQL takes no lock on the relations, because a prepared transaction may hold an exclusive one.
const relationFilesSQL = `SELECT pg_database_size(current_database()), ARRAY(
	SELECT oid::regclass::text FROM pg_class WHERE relkind IN ('r', 'i', 't', 'm', 'S') AND relpersistence = 'p'
	AND (pg_stat_file(pg_relation_filepath(oid), true)).size IS NULL ORDER BY 1 LIMIT 5)`

// checkFiles returns the size of a database, or names relations whose file is missing.
func (s *Server) checkFiles(ctx context.Context, database string) (size int64, err error) {
	conn, err := s.Connect(ctx, database)
	if err != nil {
		return 0, err
	}
	defer func() { _ = conn.Close(ctx) }()
	var missing []string
	if err = conn.QueryRow(ctx, relationFilesSQL).Scan(&size, &missing); err == nil && len(missing) > 0 {
		err = errors.New("files are missing for " + strings.Join(missing, ", "))
	}
	return size, err
}

// Databases lists the databases that accept sessions.
func (s *Server) Databases(ctx context.Context) ([]string, error) {
	return s.QueryColumn(ctx, external.OpenDatabasesSQL)
}

// halfDropped names the databases and tablespaces whose DROP was replayed without its commit.
func (s *Server) halfDropped(ctx context.Context) ([]string, error) {
	return s.QueryColumn(ctx, `SELECT format('database %I', datname) FROM pg_database WHERE `+pgsession.Invalid+` UNION ALL
		SELECT format('tablespace %I', spcname) FROM pg_tablespace WHERE spcname NOT IN ('pg_default', 'pg_global')
		AND NOT EXISTS (SELECT FROM pg_ls_dir('pg_tblspc/' || oid, true, false) name WHERE name LIKE 'PG%')`)
}

// QueryColumn runs a query with one text column in the database postgres.
func (s *Server) QueryColumn(ctx context.Context, query string) ([]string, error) {
	return external.NamesIn(ctx, s.Connect, "postgres", query)
}
