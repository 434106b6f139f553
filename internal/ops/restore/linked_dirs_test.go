package restore

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pgha/internal/base/diskuse"
	"pgha/tests/kit/must"
)

func TestDecideSpaceByDisk(t *testing.T) {
	disk := func(need int64, free uint64) *diskSpace {
		return &diskSpace{diskuse.Space{Free: free, Total: 1000}, need}
	}
	for _, tc := range []struct {
		name  string
		disks map[string]*diskSpace
		want  string // error substring
	}{
		{"there is room", map[string]*diskSpace{"/data": disk(100, 251), "/fast": disk(50, 201)}, ""},
		{"not for a tablespace", map[string]*diskSpace{"/data": disk(100, 251), "/fast": disk(100, 250)},
			"(/fast); or repeat with --discard"},
		{"all is in tablespaces", map[string]*diskSpace{"/data": {need: -5}}, ""},
	} {
		if err := decideSpaceByDisk(tc.disks); (err == nil) != (tc.want == "") || err != nil && !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: %v, want %q", tc.name, err, tc.want)
		}
	}
}

func TestDecideOverwrite(t *testing.T) {
	wal, fast, slow := linkedDir{walDir, "/wal"}, linkedDir{tablespaceLinkDir + "/1", "/fast"}, linkedDir{tablespaceLinkDir + "/2", "/slow"}
	for _, tc := range []struct {
		name            string
		current, backup []linkedDir
		want            string // error substring
	}{
		{"the same", []linkedDir{fast, wal}, []linkedDir{wal, fast}, ""},
		{"one was dropped", []linkedDir{wal}, []linkedDir{wal, fast}, ""},
		{"one is new", []linkedDir{wal, fast, slow}, []linkedDir{wal, fast}, "the tablespace in /slow was created after the backup"},
	} {
		if err := checkTablespacesInBackup(tc.current, tc.backup); (err == nil) != (tc.want == "") ||
			err != nil && !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%s: %v, want %q", tc.name, err, tc.want)
		}
	}
}

func TestDecidePathLengths(t *testing.T) {
	long := linkedDir{tablespaceLinkDir + "/16384", "/" + strings.Repeat("x", 80)}
	if err := decidePathLengths([]linkedDir{{walDir, long.path}, {tablespaceLinkDir + "/1", "/fast"}}); err != nil {
		t.Error(err)
	}
	if err := decidePathLengths([]linkedDir{long}); err == nil || !strings.Contains(err.Error(), "too long") {
		t.Errorf("a tablespace that no replica could copy: %v", err)
	}
}

func TestFinalizeLinkedDirsResumes(t *testing.T) {
	const id = "20261221T140259.000"
	dir := t.TempDir()
	data, tablespace := filepath.Join(dir, "data"), filepath.Join(dir, "space")
	p := linkedDir{tablespaceLinkDir + "/1", filepath.Join(tablespace, "pgha.making-1")}
	for _, d := range []string{filepath.Join(data, tablespaceLinkDir), p.path} {
		must.Succeed(t, os.MkdirAll(d, 0o700))
	}
	must.Succeed(t, os.Symlink(p.path, filepath.Join(data, p.link)))
	must.Succeed(t, os.Rename(p.path, p.finalPath(id))) // simulate a power loss after the rename
	must.Succeed(t, finalizeLinkedDirs(data, id))
	dirs, err := listLinkedDirs(data)
	must.Succeed(t, err)
	if len(dirs) != 1 || dirs[0].path != p.finalPath(id) || dirs[0].baseDir() != tablespace {
		t.Errorf("its parts are %v", dirs)
	}
	// An existing directory must not be replaced.
	must.Succeed(t, os.Mkdir(p.path, 0o700))
	must.Succeed(t, os.Remove(filepath.Join(data, p.link)))
	must.Succeed(t, os.Symlink(p.path, filepath.Join(data, p.link)))
	if err := finalizeLinkedDirs(data, id); err == nil || !strings.Contains(err.Error(), "is in the way") {
		t.Errorf("a tablespace has taken the place of another: %v", err)
	}
}
