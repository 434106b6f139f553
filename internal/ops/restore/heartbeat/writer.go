package heartbeat

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/base/schedule"
	"pgha/internal/model/clocks"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/restore/locate"
	"pgha/internal/ops/restore/selection"
)

// Each heartbeat costs a WAL segment, so an idle primary skips three of four. It then archives a file of a few bytes instead, which
// tests the archive, and shows a disaster recovery that the cluster still runs.

const (
	// idleHeartbeatInterval must stay below [locate.MaxPause]: a restore could not tell a longer pause from a step of the clock.
	idleHeartbeatInterval = locate.MaxPause - interval
	// minQuietRuns is the number of intervals without a write transaction after which the primary is idle.
	minQuietRuns = 2

	snapshotSQL = `SELECT txid_current_snapshot()::text`
	activitySQL = snapshotSQL + `, pg_current_wal_insert_lsn()::text,
	EXISTS (SELECT FROM pg_ls_archive_statusdir() WHERE name LIKE '%.ready')`
)

// idleFacts decide whether a heartbeat is needed.
type idleFacts struct {
	quietRuns      int
	sinceHeartbeat time.Duration
	backlog        bool // WAL waits for the archiver
	doubtfulClock  bool
}

func decideSkipHeartbeat(f idleFacts) bool {
	if f.backlog || f.doubtfulClock || f.quietRuns < minQuietRuns {
		return false
	}
	return f.sinceHeartbeat < idleHeartbeatInterval-interval/2 // runs are not exactly an interval apart
}

// Writer commits the primary's heartbeats.
type Writer struct {
	n *node.Node
	// repository returns nil while backups are off.
	repository func() selection.Repository

	written   time.Time // the time just before the last heartbeat
	snapshot  string    // the transaction snapshot just after it, which changes when a write transaction ends
	position  string    // the WAL position at the last run
	quietRuns int
	skipped   bool // the last run has written no heartbeat

	// archivedUntil is set while the newest archived commit may be over a minute old.
	archivedUntil atomic.Pointer[time.Time]
}

// NewWriter returns a node's writer. repository returns nil while backups are off.
func NewWriter(n *node.Node, repository func() selection.Repository) *Writer {
	return &Writer{n: n, repository: repository}
}

// Job writes the heartbeats while this node is the primary of a cluster with backups.
func (w *Writer) Job() schedule.Job {
	return schedule.Job{
		Name: "write heartbeats for backups", Every: interval, WaitFirst: true, Run: w.run,
		While: func() bool { return ArchivesWAL(w.n) },
		Sooner: func() time.Duration {
			if w.skipped && w.hasClockStepped() { // a restore measures a step by the commits on both sides of it
				return time.Second
			}
			return 0
		},
		Stop: func() {
			w.snapshot, w.skipped = "", false
			w.archivedUntil.Store(nil)
			w.n.Problem(api.CodeBackupHeartbeat, nil)
		},
	}
}

// Report keeps the recovery window from including times that the repository alone cannot restore.
func (w *Writer) Report(_ context.Context, r *api.Report) {
	if until := w.archivedUntil.Load(); until != nil && r.Postgres.Archive != nil {
		r.Postgres.Archive.Until = *until
	}
}

func (w *Writer) run(ctx context.Context) error {
	err := w.beatLocally(ctx)
	if err != nil && poll.Sleep(ctx, 2*Timeout) { // a switchover may be in progress
		if !ArchivesWAL(w.n) {
			return nil
		}
		err = w.beatLocally(ctx)
	}
	w.n.ProblemContext(ctx, api.CodeBackupHeartbeat, err)
	return nil
}

func (w *Writer) beatLocally(ctx context.Context) error {
	connectCtx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	conn, err := w.n.ConnectLocalPostgres(connectCtx)
	if err != nil {
		return fmt.Errorf("connect to write the heartbeat: %w", err)
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	state := w.n.Clock().State
	return w.beat(ctx, conn, state == clocks.Wrong || state == clocks.Disputed, w.markAlive)
}

// beat writes a heartbeat, unless the primary is idle and markAlive succeeds. A broken archive thus gets WAL, whose delay is reported.
func (w *Writer) beat(ctx context.Context, conn *pgx.Conn, doubtfulClock bool, markAlive func(context.Context) error) error {
	lookCtx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	f := idleFacts{sinceHeartbeat: time.Since(w.written), doubtfulClock: doubtfulClock || w.hasClockStepped()}
	var snapshot, position string
	if err := conn.QueryRow(lookCtx, activitySQL).Scan(&snapshot, &position, &f.backlog); err != nil {
		return err
	}
	if snapshot == w.snapshot && !f.doubtfulClock {
		f.quietRuns = w.quietRuns + 1
	}
	wasIdle, isWALUnchanged := w.skipped, position == w.position
	w.quietRuns, w.position = f.quietRuns, position
	w.skipped = decideSkipHeartbeat(f) && markAlive(lookCtx) == nil
	if w.skipped {
		w.archivedUntil.Store(new(w.written.UTC()))
		return nil
	}
	if err := w.write(ctx, conn); err != nil {
		return err
	}
	if wasIdle {
		return endIdleSegment(ctx, conn, isWALUnchanged)
	}
	if !f.backlog {
		w.archivedUntil.Store(nil)
	}
	return nil
}

func (w *Writer) write(ctx context.Context, conn *pgx.Conn) error {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	started := time.Now()
	if err := Write(ctx, conn); err != nil {
		return err
	}
	w.written = started
	return conn.QueryRow(ctx, snapshotSQL).Scan(&w.snapshot)
}

// endIdleSegment archives a heartbeat at once, so that the archive is not silent for two minutes. The checkpoint replaces
// PostgreSQL's next timed one, which would cost a segment of its own.
func endIdleSegment(ctx context.Context, conn *pgx.Conn, withCheckpoint bool) error {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	if withCheckpoint {
		_, _ = conn.Exec(ctx, "SET LOCAL statement_timeout = '3s'; CHECKPOINT") // a slow one continues without this session
	}
	_, err := conn.Exec(ctx, "SELECT pg_switch_wal()")
	return err
}

// hasClockStepped reports whether the wall clock was set since the last heartbeat.
func (w *Writer) hasClockStepped() bool {
	now := time.Now()
	step := now.Round(0).Sub(w.written.Round(0)) - now.Sub(w.written)
	return step.Abs() > locate.MaxDisorder
}

// markAlive stores the substitute for a heartbeat. It fails while something relies on recent WAL: an older pgha, or an operation
// such as a restore.
func (w *Writer) markAlive(ctx context.Context) error {
	if err := node.RequireOneVersion(w.n.World().Members); err != nil {
		return err
	}
	if err := ops.CheckUnlocked(ctx, w.n); err != nil {
		return err
	}
	repository, ok := w.repository().(interface{ MarkAlive(context.Context) error })
	if !ok {
		return errors.New("backups are off")
	}
	return repository.MarkAlive(ctx)
}

// ArchivesWAL reports whether this node is the primary of a cluster with backups.
func ArchivesWAL(n *node.Node) bool {
	backups := n.World().Backups
	return backups != nil && backups.On && n.AdmitsWriters()
}
