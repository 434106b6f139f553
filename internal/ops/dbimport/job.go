// Package dbimport copies a database from another PostgreSQL server, by dump and restore or by logical replication.
//
// The only changes on the source are a publication and replication slots. The publication lists only tables that have a
// replica identity. The state is a row in the cluster's postgres database, so it follows the data through a failover.
// The row is written before the first change and deleted after the last one.
package dbimport

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/api"
	"pgha/internal/base/stall"
	"pgha/internal/model/cluster"
	"pgha/internal/ops"
	"pgha/internal/pg/sqladmin"
)

// record is the stored state of an import.
type record struct {
	Database  string             `json:"database"`
	OID       uint32             `json:"oid"`  // of the new database: no other database is ever deleted
	Name      string             `json:"name"` // of the publication, the slot and the subscription
	Source    source             `json:"source"`
	Offline   bool               `json:"offline"`
	Phase     api.ImportPhase    `json:"phase"`
	Started   time.Time          `json:"started"`
	Skipped   []string           `json:"skipped"`    // extensions
	Schema    map[string]string  `json:"schema"`     // a hash of each definition on the source
	Storage   map[string]storage `json:"storage"`    // of each table on the source
	SyncSlots string             `json:"sync_slots"` // a LIKE pattern for the slots of the initial copy
	ConnLimit int                `json:"connection_limit"`
	Locale    string             `json:"locale,omitempty"` // replaces the source's
	// SealedPassword replaces Source.Password in storage, where members of pg_read_all_data could read that.
	SealedPassword []byte   `json:"sealed_password,omitempty"`
	Access         *access  `json:"access,omitempty"`  // at the start; nil if an earlier version began the import
	Applied        []string `json:"applied,omitempty"` // the settings that the new database got before its rows
}

// Command returns a command that runs as PostgreSQL's user.
type Command func(ctx context.Context, path string, args ...string) *exec.Cmd

// server is the cluster's primary.
type server struct {
	dial            sqladmin.Dial
	command         Command
	binDir, dataDir string
	conninfo        string // for pg_restore
	socketDir       string // has the same path on all data nodes
	key             cluster.SealingKey
	logTail         func() string // of PostgreSQL; nil unless it runs on this node
	quiet           time.Duration // how long the source must be without writes before a cutover
}

// job is one command's work on an import.
type job struct {
	server
	record
	run        *ops.Run
	opened     bool   // the incomplete database admits clients
	size       string // of the copy, as last reported
	comparison *api.ImportComparison
	// control is never reopened, so a job cannot record progress that a failover has lost.
	control, src, dst *pgx.Conn
}

// privateSessionSQL keeps statements with passwords out of logs and statistics, and keeps imported triggers from firing.
const privateSessionSQL = `SET log_statement = none; SET log_min_error_statement = panic; SET log_min_duration_statement = -1;
SET log_min_duration_sample = -1; SET log_transaction_sample_rate = 0; SET log_parameter_max_length_on_error = 0;
SET track_activities = off; SET pg_stat_statements.track = none; SET pgaudit.log = none; SET auto_explain.log_min_duration = -1;
SET client_encoding = UTF8; SET session_replication_role = replica`

func (s server) open(ctx context.Context, database string) (*pgx.Conn, error) {
	conn, err := s.dial(ctx, database)
	if err != nil {
		return nil, err
	}
	if err := execute(ctx, conn, privateSessionSQL); err != nil {
		disconnect(conn)
		return nil, err
	}
	return conn, nil
}

func (j *job) close() { disconnect(j.src, j.dst, j.control) }

func (j *job) openSource(ctx context.Context) (err error) {
	disconnect(j.src)
	j.src, err = j.Source.connect(ctx)
	return err
}

func (j *job) openTarget(ctx context.Context) (err error) {
	disconnect(j.dst)
	j.dst, err = j.open(ctx, j.Database)
	return err
}

func (j *job) records(ctx context.Context) ([]record, error) {
	if exists, err := value[bool](ctx, j.control, "SELECT to_regclass('pgha.imports') IS NOT NULL"); !exists {
		return nil, err
	}
	all, err := column[record](ctx, j.control, "SELECT state FROM pgha.imports ORDER BY database")
	for i, r := range all {
		// A copy of the cluster has another key. The source then rejects the empty password.
		if password, err := cluster.Decrypt(j.key, "", passwordLabel, r.SealedPassword); err == nil {
			all[i].Source.Password = string(password)
		}
	}
	return all, err
}

// lockClass is the first key of the advisory lock that a command holds on its import.
const lockClass = 0x70676861

// load locks the import of a database and reads its record. The phase is empty if there is no such import.
func (j *job) load(ctx context.Context, database string) error {
	// The wait covers the session of a command that has just ended.
	err := execute(ctx, j.control,
		fmt.Sprintf("SET LOCAL lock_timeout = '5s'; SELECT pg_advisory_lock(%d, hashtext(%s))", lockClass, literal(database)))
	if sqlState(err) == lockNotAvailable {
		return refuse("another command is working on the import of %q: wait for it, or interrupt it", database)
	} else if err != nil {
		return err
	}
	all, err := j.records(ctx)
	j.record = record{Database: database}
	for _, r := range all {
		if r.Database == database {
			j.record = r
		}
	}
	if err == nil && j.Phase != api.ImportComplete {
		// An interrupted DROP DATABASE leaves the limit -2.
		j.opened, err = value[bool](ctx, j.control, "SELECT count(*) > 0 FROM pg_database WHERE oid = $1 AND datconnlimit NOT IN (0, -2)", j.OID)
	}
	return err
}

// find loads an existing import, by default the only one.
func (j *job) find(ctx context.Context, database string) error {
	all, err := j.records(ctx)
	if err != nil {
		return err
	}
	if database == "" && len(all) > 1 {
		return refuse("%d imports are unfinished: choose one with --db (see pgha import status)", len(all))
	}
	for _, r := range all {
		if database == "" || database == r.Database {
			err = j.load(ctx, r.Database)
		}
	}
	if err == nil && j.Phase == "" {
		return refuse("there is no such unfinished import: see pgha import status")
	}
	return err
}

const createStateSQL = `CREATE SCHEMA IF NOT EXISTS pgha;
CREATE TABLE IF NOT EXISTS pgha.imports (database text PRIMARY KEY, state jsonb NOT NULL);
ALTER TABLE pgha.imports ENABLE ROW LEVEL SECURITY;
CREATE TABLE IF NOT EXISTS pgha.imported_roles (source text, name text, role oid NOT NULL, state jsonb NOT NULL, PRIMARY KEY (source, name))`

const passwordLabel = "import password"

func (j *job) save(ctx context.Context) (err error) {
	stored := j.record
	stored.Source.Password = ""
	stored.SealedPassword, err = cluster.Encrypt(j.key, "", passwordLabel, []byte(j.Source.Password))
	if err != nil {
		return err
	}
	_, err = j.control.Exec(ctx, "INSERT INTO pgha.imports VALUES ($1, $2) ON CONFLICT (database) DO UPDATE SET state = $2",
		j.Database, stored)
	return err
}

type step func(context.Context) error

func inOrder(ctx context.Context, steps ...step) error {
	for _, s := range steps {
		if err := s(ctx); err != nil {
			return err
		}
		stall.Advance(ctx)
	}
	return nil
}

// observeSize reports the growth of the copy to ctx as progress.
func (j *job) observeSize(ctx context.Context, size string) {
	if size != "" && size != j.size {
		j.size = size
		stall.Advance(ctx)
	}
}

func (j *job) enter(phase api.ImportPhase) step {
	return func(ctx context.Context) error {
		j.Phase = phase
		return j.save(ctx)
	}
}

// long announces a step and reports the size of the copy while it runs. The step must not use j.control.
func (j *job) long(title string, s step) step {
	return func(ctx context.Context) error {
		j.run.Report("%s", title)
		_, err := ops.WithProgress(j.run, title, func() (float64, string) {
			text, _ := value[string](ctx, j.control, "SELECT 'the copy has ' || pg_size_pretty(pg_database_size($1::oid))", j.OID)
			j.observeSize(ctx, text)
			return 0, text // empty after an error, which the step reports too
		}, func() (struct{}, error) { return struct{}{}, s(ctx) })
		if err != nil {
			return fmt.Errorf("%s: %w", title, err)
		}
		return nil
	}
}

func (j *job) note(format string, args ...any) {
	j.run.Report("note: %s", api.Printable(fmt.Sprintf(format, args...)))
}

func refuse(format string, args ...any) error {
	return cluster.Errorf(cluster.CodeConflict, format, args...)
}

// list joins the first few names.
func list(names []string) string {
	const limit = 10
	if len(names) > limit {
		return fmt.Sprintf("%s and %d more", list(names[:limit]), len(names)-limit)
	}
	return api.Printable(strings.Join(names, ", "))
}
