//go:build integration || full

package diskguard

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"pgha/api"
	"pgha/internal/ops/backup/deletion"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/ops/backup/settings"
	"pgha/tests/kit/must"
)

func TestFullDiskDiscardsWALOnlyAsLastResort(t *testing.T) {
	for _, tc := range []struct {
		name, file string
		peer       string // has a repository with room
		discards   bool
	}{
		{"the only repository is full", "base/5/16384", "", true},
		{"another repository has room", "base/5/16384", "n2", false},
		{"a query fills the disk", "base/pgsql_tmp/pgsql_tmp7.0", "", false},
	} {
		disk := t.TempDir()
		must.Succeed(t, unix.Mount("test", disk, "tmpfs", 0, "size=1m"))
		t.Cleanup(func() { must.Succeed(t, unix.Unmount(disk, unix.MNT_DETACH)) })
		n, m := newNode(nil, -1)
		n.Paths.Lib, n.Config.Postgres.DataDir = disk, filepath.Join(disk, "data")
		file := filepath.Join(n.Config.Postgres.DataDir, tc.file)
		must.Succeed(t, os.MkdirAll(repository.LocalDir(n), 0o700))
		must.Succeed(t, os.MkdirAll(filepath.Dir(file), 0o700))
		must.Succeed(t, os.WriteFile(file, make([]byte, 1000<<10), 0o600))
		n.Peers.RecordReports(map[string]api.Report{"n2": {At: time.Now()}})

		f := m.observeDisks(&watch{}, settings.Stored{On: true, Disks: [settings.LocalRepoCount]string{"n1", tc.peer}}, true)
		if got := deletion.Decide(f).DiscardWAL; got != tc.discards {
			t.Errorf("%s: WAL is discarded: %t, from %+v", tc.name, got, f)
		}
	}
}
