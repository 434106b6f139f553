package restore

import (
	"os"
	"path/filepath"
	"testing"

	"pgha/tests/kit/must"
)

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

	location := filepath.Join(t.TempDir(), "fast")
	makeUnreadable(t, location)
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
