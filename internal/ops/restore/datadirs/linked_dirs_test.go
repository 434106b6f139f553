package datadirs

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pgha/tests/kit/must"
)

func TestFinalizeLinkedDirsResumes(t *testing.T) {
	const id = "20261221T140259.000"
	dir := t.TempDir()
	data, tablespace := filepath.Join(dir, "data"), filepath.Join(dir, "space")
	p := Linked{TablespaceLinkDir + "/1", filepath.Join(tablespace, "pgha.making-1")}
	for _, d := range []string{filepath.Join(data, TablespaceLinkDir), p.Path} {
		must.Succeed(t, os.MkdirAll(d, 0o700))
	}
	must.Succeed(t, os.Symlink(p.Path, filepath.Join(data, p.Link)))
	must.Succeed(t, os.Rename(p.Path, p.FinalPath(id))) // simulate a power loss after the rename
	must.Succeed(t, FinalizeLinked(data, id))
	dirs, err := ListLinked(data)
	must.Succeed(t, err)
	if len(dirs) != 1 || dirs[0].Path != p.FinalPath(id) || dirs[0].BaseDir() != tablespace {
		t.Errorf("its parts are %v", dirs)
	}
	// An existing directory must not be replaced.
	must.Succeed(t, os.Mkdir(p.Path, 0o700))
	must.Succeed(t, os.Remove(filepath.Join(data, p.Link)))
	must.Succeed(t, os.Symlink(p.Path, filepath.Join(data, p.Link)))
	if err := FinalizeLinked(data, id); err == nil || !strings.Contains(err.Error(), "is in the way") {
		t.Errorf("a tablespace has taken the place of another: %v", err)
	}
}

func TestDeleteLinkedDirsKeepsOtherFiles(t *testing.T) {
	root := t.TempDir()
	path := func(name string) string { return filepath.Join(root, name) }
	link := func(data, name, to string) {
		must.Succeed(t, os.MkdirAll(filepath.Dir(filepath.Join(path(data), name)), 0o700))
		must.Succeed(t, os.Symlink(path(to), filepath.Join(path(data), name)))
	}
	deleted := []string{"fast/PG_15_202209061", "own/pgha.20261220T100000-2", "wal/000000010000000000000001", "wal/archive_status"}
	retained := []string{"fast/notes",
		"fast/pgha.20261221T100000-1/PG_15_202209061", "shared/PG_15_202209061", "wal/pgha.20261221T100000-pg_wal"}
	for _, d := range append(deleted, retained...) {
		must.Succeed(t, os.MkdirAll(path(d), 0o700))
	}
	link("former", "pg_tblspc/1", "fast")
	link("former", "pg_tblspc/2", "own/pgha.20261220T100000-2")
	link("former", "pg_tblspc/3", "shared")
	link("former", "pg_wal", "wal")
	link("living", "pg_tblspc/1", "fast/pgha.20261221T100000-1")
	link("living", "pg_tblspc/3", "shared")

	for range 2 {
		must.Succeed(t, DeleteLinked(path("former"), path("living")))
	}
	for _, d := range deleted {
		if _, err := os.Stat(path(d)); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s was not removed: %v", d, err)
		}
	}
	for _, d := range retained {
		if _, err := os.Stat(path(d)); err != nil {
			t.Errorf("%s: %v", d, err)
		}
	}
}
