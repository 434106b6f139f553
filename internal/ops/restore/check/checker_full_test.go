//go:build full

package check

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/ops/restore/archivewal"
	"pgha/internal/ops/restore/engine"
	"pgha/internal/ops/restore/target"
	"pgha/tests/kit/must"
	"pgha/tests/kit/restoretest"
)

func TestCheckReadsGINIndexes(t *testing.T) {
	s := restoretest.Start(t)
	restoretest.Exec(t, s.Live, "CREATE TABLE docs AS SELECT ARRAY[i] AS tags FROM generate_series(1, 1000) i; CREATE INDEX tags ON docs USING gin (tags)")
	restoretest.Exec(t, s.Live, "CHECKPOINT")
	index := restoretest.Query(t, s.Live, "SELECT pg_relation_filepath('tags')")
	f, err := os.OpenFile(filepath.Join(s.Dir, "live", index), os.O_WRONLY, 0)
	must.Succeed(t, err)
	_, err = f.WriteAt([]byte("damage"), 12000)
	must.Succeed(t, err)
	must.Succeed(t, f.Close())
	s.BackUp(t)
	must.Succeed(t, archivewal.Switch(t.Context(), s.Live))
	got, err := workspaceOf(s).RestoreScratch(t.Context(), planOf(t, s, target.Latest()), false, engine.Hooks{})
	must.Succeed(t, err)
	result, err := checkIntegrity(t.Context(), got.Server, api.RestoreCheck{Started: time.Now()}, time.Time{})
	must.Succeed(t, got.Destroy(t.Context()))
	if err != nil || !strings.Contains(result.Problem, index) || !strings.Contains(got.Warning, "checksum errors") {
		t.Errorf("the check reports %q and warns %q (%v)", result.Problem, got.Warning, err)
	}
}
