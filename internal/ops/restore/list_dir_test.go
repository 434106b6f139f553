package restore

import (
	"os"
	"path/filepath"
	"testing"

	"pgha/tests/kit/must"
)

// makeUnreadable puts a link to itself at path, which not even root can list.
func makeUnreadable(t *testing.T, path string) {
	t.Helper()
	must.Succeed(t, os.MkdirAll(filepath.Dir(path), 0o700))
	must.Succeed(t, os.Symlink(path, path))
}

func TestUnreadableDirectoryIsNotEmpty(t *testing.T) {
	former, live, shared := t.TempDir(), t.TempDir(), t.TempDir()
	tablespace := filepath.Join(shared, "PG_15_202209061")
	must.Succeed(t, os.Mkdir(tablespace, 0o700))
	must.Succeed(t, os.Mkdir(filepath.Join(former, tablespaceLinkDir), 0o700))
	must.Succeed(t, os.Symlink(shared, filepath.Join(former, tablespaceLinkDir, "1")))
	makeUnreadable(t, filepath.Join(live, tablespaceLinkDir))
	if err := deleteLinkedDirs(former, live); err == nil || isMissing(tablespace) {
		t.Errorf("a tablespace that the live data may use was not kept: %v", err)
	}

	makeUnreadable(t, filepath.Join(live, walDir, "archive_status"))
	if pushPendingWAL(t.Context(), nil, live) == nil {
		t.Error("all WAL counts as archived")
	}

	location := filepath.Join(t.TempDir(), "fast")
	makeUnreadable(t, location)
	h := FreshHost{Workspace: Workspace{Dir: t.TempDir()}}
	if _, err := h.checkTablespaces([]linkedDir{{tablespaceLinkDir + "/1", location}}); err == nil {
		t.Error("a restore may overwrite an unreadable location")
	}

	writeMinimalData(t, former)
	must.Succeed(t, os.Symlink(location, filepath.Join(former, tablespaceLinkDir, "2")))
	if _, err := isIntact(former); err == nil {
		t.Error("former data with an unreadable tablespace counts as lost")
	}
}

func TestFormerDataNeedsItsTablespaces(t *testing.T) {
	former, location := t.TempDir(), t.TempDir()
	writeMinimalData(t, former)
	must.Succeed(t, os.MkdirAll(filepath.Join(former, tablespaceLinkDir), 0o700))
	must.Succeed(t, os.Symlink(location, filepath.Join(former, tablespaceLinkDir, "1")))
	for i, name := range []string{"notes", "PG_15_202209061"} {
		must.Succeed(t, os.Mkdir(filepath.Join(location, name), 0o700))
		if intact, err := isIntact(former); err != nil || intact != (i == 1) {
			t.Errorf("with %s: intact is %t (%v)", name, intact, err)
		}
	}
	must.Succeed(t, os.RemoveAll(filepath.Join(former, "base")))
	if intact, err := isIntact(former); err != nil || intact {
		t.Errorf("without base: intact is %t (%v)", intact, err)
	}
}
