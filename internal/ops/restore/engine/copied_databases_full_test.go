//go:build full

package engine

import (
	"strings"
	"testing"

	"pgha/internal/ops/restore/archivewal"
	"pgha/internal/ops/restore/target"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/must"
	"pgha/tests/kit/pgserver"
	"pgha/tests/kit/restoretest"
)

// A second replay of the copy would give it the later, empty table of its template.
func TestInterruptedReplayRepeatsNoCopy(t *testing.T) {
	s := restoretest.Start(t)
	ctx := t.Context()
	restoretest.Exec(t, s.Live, "CREATE TABLE orders AS SELECT generate_series(1, 1000) AS id")
	must.Succeed(t, s.Repository.Backup(ctx, 1, true, nil))
	info, err := s.Repository.Info(ctx)
	must.Succeed(t, err)
	create := "CREATE DATABASE shop TEMPLATE postgres"
	if pgserver.Installed().Major >= 15 {
		create += " STRATEGY FILE_COPY"
	}
	for _, sql := range []string{create, "DELETE FROM orders", "VACUUM orders"} {
		restoretest.Exec(t, s.Live, sql)
	}
	must.Succeed(t, archivewal.Switch(ctx, s.Live))

	b := workspaceOf(s)
	must.Succeed(t, b.Mkdir(b.Dir))
	must.Succeed(t, b.Mkdir(b.DataDir()))
	must.Succeed(t, s.Repository.Restore(ctx, pgbackrest.RestoreOptions{Repo: 1, Dir: b.DataDir()}, nil))
	unavailable := info.Backups[0].To
	unavailable.File += 2
	get := "[ %f != " + unavailable.String() + " ] || exit 255; " + pgbackrest.RestoreCommand(s.Repository.Config, b.DataDir())
	_, err = b.FreshHostRecovery(nil, false, t.Logf).Replay(ctx, 1, map[string]string{"restore_command": get})
	if err == nil || !strings.Contains(err.Error(), "would copy a database a second time: repeat the restore") {
		t.Errorf("the replay has ended with %v", err)
	}
	warning := checkRestore(t, s, target.Latest(), "SELECT datname::text FROM pg_database WHERE datname = 'shop'", "shop")
	if warning != "" {
		t.Errorf("the repeated restore warns: %s", warning)
	}
}
