//go:build full

package engine

import (
	"context"
	"path/filepath"
	"strings"
	"testing"

	"pgha/internal/ops/restore/archivewal"
	"pgha/internal/ops/restore/selection"
	"pgha/internal/ops/restore/target"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/must"
	"pgha/tests/kit/restoretest"
	"pgha/tests/kit/safety"
)

// lateStateFiles restores a backup as if it had reached pg_twophase only after the live server's latest checkpoint.
type lateStateFiles struct {
	selection.Repository
	source *restoretest.Fixture
}

func (l lateStateFiles) Restore(ctx context.Context, o pgbackrest.RestoreOptions, progress pgbackrest.Progress) error {
	if err := l.Repository.Restore(ctx, o, progress); err != nil {
		return err
	}
	return l.source.Command(ctx, "/bin/cp", "-a", filepath.Join(l.source.Dir, "live", "pg_twophase"), o.Dir).Run()
}

func TestRestoreKeepsPreparedTransactions(t *testing.T) {
	s := restoretest.Start(t)
	restoretest.Exec(t, s.Live, "ALTER SYSTEM SET max_prepared_transactions = 5")
	s.Run(t, "pg_ctl", "stop", "-D", filepath.Join(s.Dir, "live"), "-s", "-w")
	_ = s.Live.Close(t.Context()) // the server has closed it
	s.Live, _ = s.StartLive(t)
	restoretest.Exec(t, s.Live, "BEGIN; CREATE TABLE a (); PREPARE TRANSACTION 'before'")
	s.BackUp(t)
	restoretest.Exec(t, s.Live, "CREATE TABLE b ()") // PostgreSQL handles the first transaction after the checkpoint correctly
	restoretest.Exec(t, s.Live, "BEGIN; CREATE TABLE c (); PREPARE TRANSACTION 'during'")
	restoretest.Exec(t, s.Live, "CHECKPOINT")
	must.Succeed(t, archivewal.Switch(t.Context(), s.Live))

	plan := planOf(t, s, target.Latest())
	plan.Repository = lateStateFiles{plan.Repository, s}
	got, err := workspaceOf(s).RestoreScratch(t.Context(), plan, true, Hooks{})
	must.Succeed(t, err)
	defer func() { must.Succeed(t, got.Destroy(t.Context())) }()
	names, err := got.QueryColumn(t.Context(), "SELECT gid FROM pg_prepared_xacts ORDER BY 1")
	must.Succeed(t, err)
	if strings.Join(names, " ") != "before during" {
		safety.WrongRestoredData.Errorf(t, "got the prepared transactions %q, want before and during", names)
	}
}
