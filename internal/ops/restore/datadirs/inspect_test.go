package datadirs

import (
	"os"
	"path/filepath"
	"testing"

	"pgha/tests/kit/must"
	"pgha/tests/kit/restoretest"
)

func TestUnreadableDirectoryIsNotEmpty(t *testing.T) {
	former, live, shared := t.TempDir(), t.TempDir(), t.TempDir()
	tablespace := filepath.Join(shared, "PG_15_202209061")
	must.Succeed(t, os.Mkdir(tablespace, 0o700))
	must.Succeed(t, os.Mkdir(filepath.Join(former, TablespaceLinkDir), 0o700))
	must.Succeed(t, os.Symlink(shared, filepath.Join(former, TablespaceLinkDir, "1")))
	restoretest.MakeUnreadable(t, filepath.Join(live, TablespaceLinkDir))
	if err := DeleteLinked(former, live); err == nil || IsMissing(tablespace) {
		t.Errorf("a tablespace that the live data may use was not kept: %v", err)
	}

	location := filepath.Join(t.TempDir(), "fast")
	restoretest.MakeUnreadable(t, location)
	restoretest.WriteMinimalData(t, former)
	must.Succeed(t, os.Symlink(location, filepath.Join(former, TablespaceLinkDir, "2")))
	if _, err := IsIntact(former); err == nil {
		t.Error("former data with an unreadable tablespace counts as lost")
	}
}

func TestFormerDataNeedsItsTablespaces(t *testing.T) {
	former, location := t.TempDir(), t.TempDir()
	restoretest.WriteMinimalData(t, former)
	must.Succeed(t, os.MkdirAll(filepath.Join(former, TablespaceLinkDir), 0o700))
	must.Succeed(t, os.Symlink(location, filepath.Join(former, TablespaceLinkDir, "1")))
	for i, name := range []string{"notes", "PG_15_202209061"} {
		must.Succeed(t, os.Mkdir(filepath.Join(location, name), 0o700))
		if intact, err := IsIntact(former); err != nil || intact != (i == 1) {
			t.Errorf("with %s: intact is %t (%v)", name, intact, err)
		}
	}
	must.Succeed(t, os.RemoveAll(filepath.Join(former, "base")))
	if intact, err := IsIntact(former); err != nil || intact {
		t.Errorf("without base: intact is %t (%v)", intact, err)
	}
}
