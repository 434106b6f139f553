package databases

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"pgha/internal/base/fsx"
	"pgha/internal/base/poll"
	"pgha/internal/base/remedy"
	"pgha/internal/base/stall"
	"pgha/internal/base/wal"
	"pgha/internal/gate"
	"pgha/internal/node"
	"pgha/internal/node/install"
	"pgha/internal/ops"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgtool"
	"pgha/internal/pg/postgres"
)

// Some repairs need single-user mode, which accepts no connection and appends to the WAL of the current timeline, as crash recovery
// does. A failover meanwhile is safe, and only discards the repair. All that delays it lives in this process, so the cluster recovers
// from an interruption as from a crash of the primary.

const (
	stoppedRepairStallLimit = 5 * time.Minute
	// returnTimeout limits how long the gate and the operator wait for the repaired server.
	returnTimeout = time.Minute
	// walHoleMarker is the launcher's mark on data whose recovery has ended amid the WAL.
	walHoleMarker = "pgsql_tmp.wal-hole"
)

// stoppedRepairFacts is the input of decideStoppedRepair.
type stoppedRepairFacts struct {
	self    string
	view    gate.View
	isHeld  bool          // something else keeps Patroni stopped, or a restore or an upgrade is unfinished
	wal     gate.Position // the end of the local WAL; zero if unknown
	hasHole bool
}

// isServing reports whether this node is the primary.
func (f stoppedRepairFacts) isServing() bool {
	r := f.view.Record
	return r != nil && r.Owner == f.self && r.State == gate.Open && f.view.Leader == f.self
}

// decideStoppedRepair lets a node write in single-user mode only if it wrote its timeline itself, and still has all of it. Any other
// node would create a second version of that timeline.
func decideStoppedRepair(f stoppedRepairFacts) error {
	last, mark := f.view.Commits().Last, f.view.Watermark()
	switch {
	case f.view.Leader != "" && f.view.Leader != f.self:
		return fmt.Errorf("only the primary can repair that: run %s on %s", remedy.Fix, f.view.Leader)
	case last != f.self:
		return fmt.Errorf("only the last primary can repair that, and does so by itself: start %s, or run pgha status there", last)
	case f.view.Paused:
		return remedy.With(errors.New("PostgreSQL would not start again while automatic failover is paused"), "pgha resume")
	case f.isHeld:
		return errors.New("other work on PostgreSQL must end first: see pgha status")
	case f.isServing():
		return nil
	case f.hasHole || mark.LSN == 0 || f.wal.Timeline != mark.Timeline || !f.wal.Reaches(mark):
		return errors.New("this node cannot show that it has every acknowledged commit: see pgha help recover")
	}
	return nil
}

// checkStoppedRepair applies decideStoppedRepair to a quorum read.
func (m *Manager) checkStoppedRepair(ctx context.Context) (isServing bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, rolesTimeout)
	defer cancel()
	read, err := m.n.GateStore().Do(ctx, gate.Op{Kind: gate.Read})
	if err != nil {
		return false, fmt.Errorf("read the write lease: %w", err)
	}
	_, err = os.Lstat(filepath.Join(m.n.Config.Postgres.DataDir, walHoleMarker))
	f := stoppedRepairFacts{self: m.n.Config.Name, view: read.View, hasHole: !errors.Is(err, fs.ErrNotExist), isHeld: m.isHeld()}
	// The record stays open for a moment after a restart, when the server is a standby that may have lost WAL.
	if f.isServing() && m.isStandby() {
		record := *f.view.Record
		record.State = gate.Closed
		f.view.Record = &record
	}
	if !f.isServing() {
		f.wal = m.readEndOfWAL(ctx)
	}
	return f.isServing(), decideStoppedRepair(f)
}

func (m *Manager) standbySignalPath() string {
	return filepath.Join(m.n.Config.Postgres.DataDir, "standby.signal")
}

func (m *Manager) isStandby() bool {
	_, err := os.Lstat(m.standbySignalPath())
	return !errors.Is(err, fs.ErrNotExist)
}

// readEndOfWAL asks as the replication role, which needs neither the superuser nor a database. It returns zero after any failure.
func (m *Manager) readEndOfWAL(ctx context.Context) gate.Position {
	config, err := postgres.SuperuserConfig(m.n.Paths.PostgresSocket(), m.n.Config.Ports.Postgres)
	if err != nil {
		return gate.Position{}
	}
	config.User, config.AfterConnect = patroni.ReplicationUser, nil
	config.RuntimeParams = map[string]string{"replication": "true", "application_name": "pgha internal"}
	c, err := pgconn.ConnectConfig(ctx, &config.Config)
	if err != nil {
		return gate.Position{}
	}
	defer func() { _ = c.Close(context.WithoutCancel(ctx)) }()
	const timelineColumn, lsnColumn = 1, 2
	results, err := c.Exec(ctx, "IDENTIFY_SYSTEM").ReadAll()
	if err != nil || len(results) == 0 || len(results[0].Rows) == 0 {
		return gate.Position{}
	}
	row := results[0].Rows[0]
	timeline, _ := strconv.Atoi(string(row[timelineColumn]))
	lsn, _ := wal.ParseLSN(string(row[lsnColumn]))
	return gate.Position{Timeline: timeline, LSN: lsn}
}

// repairStopped stops PostgreSQL, runs statements in a database, calls done, and waits until the node is the primary again.
func (m *Manager) repairStopped(ctx context.Context, op *ops.Run, database string, statements []string, done func()) error {
	if err := m.n.RequireReady(ctx, node.StepRestart, m.n.Config.Name); err != nil {
		return err
	}
	op.IfAborted("PostgreSQL starts again by itself: pgha status")
	defer m.deps.Holds.BeginRestart()() // the gate keeps the lease
	if err := m.runWhileStopped(ctx, op, database, statements); err != nil {
		return err
	}
	done()
	op.Report("starting PostgreSQL")
	isBack := func() bool { return m.n.AdmitsWriters() && m.deps.Watcher.Latest().Kind == postgres.Primary }
	if !poll.Holds(ctx, 200*time.Millisecond, returnTimeout, isBack) {
		return fmt.Errorf("%s is repaired, but is not the primary yet: see pgha status", m.n.Config.Name)
	}
	return nil
}

// runWhileStopped continues after ctx has ended, because a server that is killed would need crash recovery.
func (m *Manager) runWhileStopped(ctx context.Context, op *ops.Run, database string, statements []string) error {
	ctx, cancel := stall.WithLimit(context.WithoutCancel(ctx), stoppedRepairStallLimit)
	defer cancel()
	defer m.n.Wake()
	defer m.deps.Holds.HoldPatroni(false, func() string { return "waiting for the repair of PostgreSQL" })()
	op.Report("stopping PostgreSQL")
	// Patroni is killed, because its own shutdown would give the leader key to a replica.
	if err := m.deps.Programs.StopPatroni(ctx); err != nil {
		return fmt.Errorf("stop Patroni: %w", err)
	}
	if err := m.deps.Programs.StopPostgres(ctx); err != nil {
		return fmt.Errorf("stop PostgreSQL: %w", err)
	}
	l, err := m.n.Leadership(ctx)
	if err != nil {
		return err
	}
	self := m.n.Config.Name
	if l.Commits().Last != self || l.View.Leader != "" && l.View.Leader != self {
		return errors.New("another node has taken over, and nothing was changed: see pgha status")
	}
	// Single-user mode refuses a standby. Patroni writes the file again before the next start.
	if err := fsx.Remove(m.standbySignalPath()); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	tools := pgtool.Tools{BinDir: m.n.Config.Postgres.BinDir, Command: m.deps.Programs.DatabaseCommand}
	return install.RunStopped(ctx, tools, m.n.Config.Postgres.DataDir, database, statements)
}
