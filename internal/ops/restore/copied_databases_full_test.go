//go:build full

package restore

import (
	"strings"
	"testing"

	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/must"
	"pgha/tests/kit/pgserver"
)

// A second replay of the copy would give it the later, empty table of its template.
func TestInterruptedReplayRepeatsNoCopy(t *testing.T) {
	s := newFixture(t)
	ctx := t.Context()
	execSQL(t, s.live, "CREATE TABLE orders AS SELECT generate_series(1, 1000) AS id")
	must.Succeed(t, s.repository.Backup(ctx, 1, true, nil))
	info, err := s.repository.Info(ctx)
	must.Succeed(t, err)
	create := "CREATE DATABASE shop TEMPLATE postgres"
	if pgserver.Installed().Major >= 15 {
		create += " STRATEGY FILE_COPY"
	}
	for _, sql := range []string{create, "DELETE FROM orders", "VACUUM orders"} {
		execSQL(t, s.live, sql)
	}
	must.Succeed(t, switchAndArchiveWAL(ctx, s.live))

	b := workspaceOfE(s)
	must.Succeed(t, b.mkdir(b.Dir))
	must.Succeed(t, b.mkdir(b.dataDir()))
	must.Succeed(t, s.repository.Restore(ctx, pgbackrest.RestoreOptions{Repo: 1, Dir: b.dataDir()}, nil))
	unavailable := info.Backups[0].To
	unavailable.File += 2
	get := "[ %f != " + unavailable.String() + " ] || exit 255; " + pgbackrest.RestoreCommand(s.repository.Config, b.dataDir())
	_, err = b.freshHostRecovery(nil, false, t.Logf).replay(ctx, 1, map[string]string{"restore_command": get})
	if err == nil || !strings.Contains(err.Error(), "would copy a database a second time: repeat the restore") {
		t.Errorf("the replay has ended with %v", err)
	}
	if warning := checkRestore(t, s, Target{}, "SELECT datname::text FROM pg_database WHERE datname = 'shop'", "shop"); warning != "" {
		t.Errorf("the repeated restore warns: %s", warning)
	}
}
