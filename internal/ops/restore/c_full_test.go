//go:build full

package restore

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/must"
)

func TestCheckReadsGINIndexes(t *testing.T) {
	s := newFixture(t)
	execSQL(t, s.live, "CREATE TABLE docs AS SELECT ARRAY[i] AS tags FROM generate_series(1, 1000) i; CREATE INDEX tags ON docs USING gin (tags)")
	execSQL(t, s.live, "CHECKPOINT")
	index := queryString(t, s.live, "SELECT pg_relation_filepath('tags')")
	f, err := os.OpenFile(filepath.Join(s.dir, "live", index), os.O_WRONLY, 0)
	must.Succeed(t, err)
	_, err = f.WriteAt([]byte("damage"), 12000)
	must.Succeed(t, err)
	must.Succeed(t, f.Close())
	s.backUp(t)
	must.Succeed(t, switchAndArchiveWAL(t.Context(), s.live))
	got, err := workspaceOfC(s).restoreScratch(t.Context(), planOfC(t, s, Latest()), false, progressHooks{})
	must.Succeed(t, err)
	check, err := checkIntegrity(t.Context(), got.scratchServer, api.RestoreCheck{Started: time.Now()}, time.Time{})
	must.Succeed(t, got.destroy(t.Context()))
	if err != nil || !strings.Contains(check.Problem, index) || !strings.Contains(got.Warning, "checksum errors") {
		t.Errorf("the check reports %q and warns %q (%v)", check.Problem, got.Warning, err)
	}
}
