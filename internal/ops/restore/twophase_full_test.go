//go:build full

package restore

import (
	"context"
	"path/filepath"
	"strings"
	"testing"

	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/must"
	"pgha/tests/kit/safety"
)

// lateStateFiles restores a backup as if it had reached pg_twophase only after the live server's latest checkpoint.
type lateStateFiles struct {
	Repository
	source *fixture
}

func (l lateStateFiles) Restore(ctx context.Context, o pgbackrest.RestoreOptions, progress pgbackrest.Progress) error {
	if err := l.Repository.Restore(ctx, o, progress); err != nil {
		return err
	}
	return l.source.command(ctx, "/bin/cp", "-a", filepath.Join(l.source.dir, "live", "pg_twophase"), o.Dir).Run()
}

func TestRestoreKeepsPreparedTransactions(t *testing.T) {
	s := newFixture(t)
	execSQL(t, s.live, "ALTER SYSTEM SET max_prepared_transactions = 5")
	s.run(t, "pg_ctl", "stop", "-D", filepath.Join(s.dir, "live"), "-s", "-w")
	_ = s.live.Close(t.Context()) // the server has closed it
	s.live, _ = s.startLive(t)
	execSQL(t, s.live, "BEGIN; CREATE TABLE a (); PREPARE TRANSACTION 'before'")
	s.backUp(t)
	execSQL(t, s.live, "CREATE TABLE b ()") // PostgreSQL handles the first transaction after the checkpoint correctly
	execSQL(t, s.live, "BEGIN; CREATE TABLE c (); PREPARE TRANSACTION 'during'")
	execSQL(t, s.live, "CHECKPOINT")
	must.Succeed(t, switchAndArchiveWAL(t.Context(), s.live))

	plan := planOfE(t, s, Latest())
	plan.repository = lateStateFiles{plan.repository, s}
	got, err := workspaceOfE(s).restoreScratch(t.Context(), plan, true, progressHooks{})
	must.Succeed(t, err)
	defer func() { must.Succeed(t, got.destroy(t.Context())) }()
	names, err := got.queryColumn(t.Context(), "SELECT gid FROM pg_prepared_xacts ORDER BY 1")
	must.Succeed(t, err)
	if strings.Join(names, " ") != "before during" {
		safety.WrongRestoredData.Errorf(t, "got the prepared transactions %q, want before and during", names)
	}
}
