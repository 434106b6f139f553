//go:build full && extended

package dropsearch

import (
	"log/slog"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/ops"
	"pgha/internal/ops/restore/archivewal"
	"pgha/internal/ops/restore/engine"
	"pgha/internal/ops/restore/selection"
	"pgha/internal/pg/postgres/drops"
	"pgha/tests/kit/must"
	"pgha/tests/kit/pgserver"
	"pgha/tests/kit/restoretest"
)

// The search gets neither the size of a WAL file nor a catalog from a server.
func TestSearchWithoutPrimary(t *testing.T) {
	f := restoretest.Start(t)
	since, major := time.Now(), pgserver.Installed().Major
	restoretest.Exec(t, f.Live, "CREATE TABLE orders ()")
	f.BackUp(t)
	restoretest.Exec(t, f.Live, "DROP TABLE orders")
	must.Succeed(t, archivewal.Switch(t.Context(), f.Live))

	run := ops.NewRun("restore-find", "root@n1", slog.New(slog.DiscardHandler), func(api.OperationLine) {})
	s := &dropSearch{run: run, major: major, scanner: drops.NewScanner(major, since, "orders")}
	files, err := s.list(t.Context(), []selection.Repository{f.Repository}, since.Add(-assumedCheckpointInterval))
	must.Succeed(t, err)
	workspace := engine.Workspace{
		Dir: filepath.Join(f.Dir, "live.check"), RunDir: filepath.Join(f.Dir, "run"), UID: int(f.User.Uid), GID: int(f.User.Gid),
	}
	must.Succeed(t, s.scan(t.Context(), workspace, files))
	if got := s.scanner.Drops(); len(got) != 1 || got[0].Table != "orders" || !strings.HasPrefix(got[0].Database, "(OID") {
		t.Errorf("found %+v", got)
	}
}
