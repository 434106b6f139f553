package check

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/base/pgsession"
	"pgha/internal/ops/restore/heartbeat"
	"pgha/internal/pg/pgtool"
	"pgha/internal/pg/truncated"
)

const (
	// maxProblemLen limits the stored part of a corruption report.
	maxProblemLen = 1000
)

// errDamaged begins every finding of damaged data.
var errDamaged = errors.New("the restored database is damaged, and the live database may be too: run pgha doctor --data")

// Server is a temporary PostgreSQL server on restored data.
type Server struct {
	DataDir, SocketDir string
	Port               int
	Tools              pgtool.Tools
	Connect            pgsession.Connector
	Exited             <-chan struct{} // closed when the process exits
	// LastHeartbeat returns the time of the newest heartbeat, or zero if there is none.
	LastHeartbeat func(context.Context) (time.Time, error)
	// PrimaryTime is what the primary's clock, which dates the heartbeats, showed when the check began; zero: unknown.
	PrimaryTime time.Time
	// Stop shuts the server down cleanly, so that its files can be read.
	Stop func(context.Context) error
}

// Conclude records err as the check's finding. A canceled check returns an error instead.
func Conclude(ctx context.Context, c api.RestoreCheck, err error) (api.RestoreCheck, error) {
	if ctx.Err() != nil {
		return c, fmt.Errorf("the restore check was cancelled: %w", context.Cause(ctx))
	}
	if err != nil {
		c.Problem = err.Error()
		c.Damaged = errors.Is(err, errDamaged)
	}
	return c, nil
}

// Verify checks the age of the newest heartbeat and reads every table and index.
func (s Server) Verify(ctx context.Context, c api.RestoreCheck) (api.RestoreCheck, error) {
	newest, err := s.LastHeartbeat(ctx)
	if err != nil {
		return Conclude(ctx, c, err)
	}
	c.Newest = newest.UTC()
	start := time.Now()
	_, err = s.Tools.Run(ctx, "pg_amcheck", "--all", "--install-missing", "--host="+s.SocketDir,
		fmt.Sprintf("--port=%d", s.Port), "--username=postgres")
	if err == nil {
		err = cmp.Or(s.verifyFiles(ctx), decideFresh(cmp.Or(s.PrimaryTime, c.Started), c.Newest, c.Duration))
	} else if ctx.Err() == nil {
		err = s.amcheckError(err)
	}
	c.Read = time.Since(start)
	return Conclude(ctx, c, err)
}

// verifyFiles finds the damage that pg_amcheck overlooks. It may stop the server.
func (s Server) verifyFiles(ctx context.Context) error {
	var findings []string
	err := pgsession.ForEachDatabase(ctx, s.Connect, func(database string, conn *pgx.Conn) error {
		tables, err := truncated.Find(ctx, conn)
		for _, table := range tables {
			findings = append(findings, fmt.Sprintf("database %s, %s", database, table))
		}
		return err
	})
	if len(findings) > 0 {
		return fmt.Errorf("%w. Pages are lost in %s", errDamaged, shorten(strings.Join(findings, "\n")))
	}
	if err != nil {
		err = incompleteError(err)
	}
	return cmp.Or(s.verifyChecksums(ctx), err) // a damaged page can be the cause of err
}

// verifyChecksums stops the server and reads every page: pg_amcheck skips GIN, GiST, hash and BRIN indexes.
func (s Server) verifyChecksums(ctx context.Context) error {
	control, err := s.Tools.ReadControl(ctx, s.DataDir)
	if err != nil || !control.Checksums {
		return err
	}
	if err := s.Stop(ctx); err != nil {
		return err
	}
	out, err := s.Tools.Run(ctx, "pg_checksums", "--check", "--pgdata="+s.DataDir)
	if first, _, _ := strings.Cut(out.Stderr, "\n"); err != nil && strings.Contains(first, "checksum verification failed") {
		return fmt.Errorf("%w. %s", errDamaged, strings.ReplaceAll(first, s.DataDir+"/", ""))
	}
	return err
}

// amcheckCorruptExit is pg_amcheck's exit code for corruption.
const amcheckCorruptExit = 2

// amcheckError distinguishes corruption from an incomplete check, for example after an OOM kill of the temporary server.
func (s Server) amcheckError(err error) error {
	var exit *exec.ExitError
	if !errors.As(err, &exit) || exit.ExitCode() != amcheckCorruptExit || s.hasExited() {
		return incompleteError(err)
	}
	return fmt.Errorf("%w. %s", errDamaged, shorten(err.Error()))
}

func incompleteError(err error) error {
	return fmt.Errorf("the restored database could not be read completely: retry with pgha backup check. %s", shorten(err.Error()))
}

func shorten(text string) string {
	if len(text) > maxProblemLen {
		return strings.ToValidUTF8(text[:maxProblemLen], "") + "…"
	}
	return text
}

func (s Server) hasExited() bool {
	select {
	case <-s.Exited:
		return true
	default:
		return false
	}
}

// decideFresh fails if the restored database is too old. Recovery itself reports no error when WAL is missing.
// The restore took that long, and may include the heartbeats of that period.
func decideFresh(started, newest time.Time, took time.Duration) error {
	switch {
	case newest.IsZero():
		return errors.New("the restored database has no heartbeat, because it is from before backups were turned on: " +
			"run pgha backup now --full")
	case newest.Sub(started) > took+heartbeat.MaxAge:
		return fmt.Errorf("the newest restored heartbeat is dated %s, in the future, so later commits may be missing: "+
			"correct the primary's clock, see pgha status for archiving errors, and run pgha backup check --now",
			newest.UTC().Format("2006-01-02 15:04:05-07"))
	case started.Sub(newest) > heartbeat.MaxAge:
		return fmt.Errorf("the restored database ends at %s: later commits are not in the repository; "+
			"see pgha status for archiving errors", newest.UTC().Format("2006-01-02 15:04:05-07"))
	}
	return nil
}
