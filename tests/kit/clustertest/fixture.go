package clustertest

import (
	"context"
	_ "embed"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pgx/v5"

	"pgha/tests/kit/pgserver"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/testbed"
	"pgha/tests/kit/traps"
)

//go:embed fixture.sql
var fixtureObjects string

//go:embed fixture_state.sql
var fixtureState string

const (
	fixtureDatabase = `shop's "main\db"`
	// fixtureSession overrides the database's defaults, which would fail the tests' own queries on a standby or a busy machine.
	fixtureSession = `dbname='shop\'s "main\\db"' options='-c default_transaction_isolation=read\\ committed ` +
		`-c statement_timeout=0 -c lock_timeout=0 -c idle_session_timeout=0 -c idle_in_transaction_session_timeout=0'`
)

// FixtureSettings returns the settings that LoadFixture requires, for testbed.Bed.Settings.
func FixtureSettings() []string {
	installed := pgserver.Installed()
	settings := FixtureSettingsFor(installed.Major)
	if _, err := os.Stat(filepath.Join(installed.BinDir, "../lib/pg_cron.so")); err != nil { // as in the builds of tests/tools/postgres.sh
		return slices.DeleteFunc(settings, func(setting string) bool { return strings.Contains(setting, "cron") })
	}
	return settings
}

// FixtureSettingsFor is [FixtureSettings] for a cluster that does not run the newest installed PostgreSQL.
func FixtureSettingsFor(major int) []string {
	settings := []string{
		"postgresql.shared_preload_libraries=pg_cron",
		"postgresql.cron.database_name=" + fixtureDatabase,
		"postgresql.max_prepared_transactions=10",
		"postgresql.max_replication_slots=20",
	}
	if major >= 18 { // earlier versions allow as many replication origins as slots
		settings = append(settings, "postgresql.max_active_replication_origins=20")
	}
	return settings
}

// Fixture is a database with the features that real applications use; fixture.sql lists them.
// It is separate from the database of testbed.Writer, so its timeouts do not affect the tests' clients.
type Fixture struct {
	pgha     PghaFunc
	state    string // the expected result of fixtureState
	prepared string // the name of the open prepared transaction, if any
}

// PghaFunc runs pgha on a host with the given standard input, and returns its output.
type PghaFunc func(ctx context.Context, host, input string, args ...string) (string, error)

// CreateWithFixture is Create for a cluster that also has the fixture.
func (c *Cluster) CreateWithFixture(t *testing.T, initArgs ...string) {
	t.Helper()
	c.Settings = FixtureSettings()
	c.Create(t, initArgs...)
	c.Fixture = LoadFixture(t, c.Bed, c.bin)
}

// LoadFixture creates the fixture in a cluster that has FixtureSettings and a data node n1.
func LoadFixture(t *testing.T, bed *testbed.Bed, bin string) *Fixture {
	t.Helper()
	return LoadFixtureWith(t, func(ctx context.Context, host, input string, args ...string) (string, error) {
		cmd := bed.Host(host).Command(ctx, bin, args...)
		cmd.Stdin = strings.NewReader(input)
		return bed.Host(host).Output(cmd)
	})
}

// LoadFixtureWith is [LoadFixture] for hosts of any kind.
func LoadFixtureWith(t *testing.T, pgha PghaFunc) *Fixture {
	t.Helper()
	_, err := pgha(Within(t, Timeout), "n1", "", "psql", "-Xqc", "CREATE DATABASE "+pgx.Identifier{fixtureDatabase}.Sanitize())
	Must(t, err)
	f := &Fixture{pgha: pgha, prepared: "payment"}
	f.Exec(t, traps.Objects+fixtureObjects)
	f.AddOrders(t)
	return f
}

// AddOrders inserts random rows, which Check expects from now on.
func (f *Fixture) AddOrders(t *testing.T) {
	t.Helper()
	f.state = f.Exec(t, `INSERT INTO orders (customer, state, details)
		SELECT i % 100, (enum_range(NULL::state))[i % 3 + 1], jsonb_build_object('article', i % 97, 'price', random())
		FROM generate_series(1, 5000) i;`+fixtureState)
}

// CommitPrepared commits the prepared transaction, which blocks pg_upgrade and the creation of logical slots.
func (f *Fixture) CommitPrepared(t *testing.T) {
	t.Helper()
	f.Exec(t, "COMMIT PREPARED 'payment'")
	f.state, f.prepared = strings.Replace(f.state, "payments|0", "payments|1", 1), ""
}

// Exec runs SQL in the fixture's database on the primary. The state that Check expects does not change.
func (f *Fixture) Exec(t *testing.T, sql string) string {
	t.Helper()
	out, err := f.run(t, "n1", sql, nil)
	Must(t, err)
	return out
}

// Check reports a violation unless a server has the complete fixture, and fails if a trap has sprung.
// flags are as for Cluster.Query.
func (f *Fixture) Check(t *testing.T, v safety.Violation, host string, flags ...string) {
	t.Helper()
	query := func(sql string) string {
		got, err := f.run(t, host, sql, flags)
		mustRead(t, v, err)
		return got
	}
	if diff := cmp.Diff(f.state, query(fixtureState)); diff != "" {
		v.Errorf(t, "the fixture differs on %s %v (-want +got):\n%s", host, flags, diff)
	}
	if sprung := query(traps.Sprung); sprung != "" {
		t.Errorf("functions of an ordinary owner have run with superuser rights on %s %v: %s", host, flags, sprung)
	}
	if query("SELECT pg_is_in_recovery()") == "t" {
		return // a standby shows neither prepared transactions nor unlogged tables
	}
	if got := query("SELECT gid FROM pg_prepared_xacts WHERE database = current_database()"); got != f.prepared {
		v.Errorf(t, "prepared transactions on %s %v: got %q, want %q", host, flags, got, f.prepared)
	}
	// Recovery empties unlogged tables, and pgha repairs their sequences shortly after a promotion.
	Must(t, testbed.Until(Within(t, Timeout), "the unlogged table to accept a row", func() error {
		_, err := f.run(t, host, `BEGIN READ WRITE; INSERT INTO "visitor's ""cart\items""" DEFAULT VALUES; ROLLBACK`, flags)
		return err
	}))
}

func (f *Fixture) run(t *testing.T, host, sql string, flags []string) (string, error) {
	args := slices.Concat([]string{"psql"}, flags,
		[]string{"-d", fixtureSession, "-v", "VERBOSITY=verbose", "-v", "ON_ERROR_STOP=1", "-XAtq"})
	out, err := f.pgha(Within(t, Timeout), host, sql, args...)
	if err != nil {
		return "", fmt.Errorf("query the fixture on %s: %w", host, err)
	}
	return strings.TrimSpace(out), nil
}
