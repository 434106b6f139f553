package recovery

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"

	"pgha/embedded"
	"pgha/tests/kit/must"
)

func TestExchangeEtcdDirStaysOnLinkedDisk(t *testing.T) {
	disk, dir := t.TempDir(), filepath.Join(t.TempDir(), "etcd")
	files := fstest.MapFS{"member/db": {Data: []byte("old")}, "new/member/db": {Data: []byte("new")}, "new/id": {Data: []byte("id")}}
	if err := errors.Join(os.CopyFS(disk, files), os.Symlink(disk, dir)); err != nil {
		t.Fatal(err)
	}
	if err := exchangeEtcdDir(filepath.Join(dir, "new"), dir, filepath.Join(dir, "old")); err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string]string{"member/db": "new", "id": "id", "old/member/db": "old"} {
		if got, err := os.ReadFile(filepath.Join(disk, path)); string(got) != want {
			t.Errorf("%s has %q (%v), want %q", path, got, err, want)
		}
	}
}

func TestSetEtcdAside(t *testing.T) {
	r := newRepositoryRig(t)
	r.write(filepath.Join(r.n.Paths.Etcd(), "member", "db"), "")
	must.Succeed(t, r.setEtcdAside())
	if _, err := os.Stat(filepath.Join(r.replacedEtcdDir(), "member", "db")); err != nil {
		t.Errorf("the data was not moved: %v", err)
	}
}

func TestUnreadableEtcdDirIsNotEmpty(t *testing.T) {
	r := newRepositoryRig(t)
	earlier := filepath.Join(r.replacedEtcdDir(), "member")
	r.write(earlier, "")
	must.Succeed(t, r.setEtcdAside()) // a repetition finds no data
	r.write(r.n.Paths.Etcd(), "")     // nothing below a file can be read, not even by root
	if err := r.setEtcdAside(); err == nil {
		t.Error("the data was moved")
	}
	if _, err := os.Stat(earlier); err != nil {
		t.Errorf("the earlier copy was not kept: %v", err)
	}
	if !embedded.MayHoldMember(embedded.Config{DataDir: r.n.Paths.Etcd()}) ||
		embedded.MayHoldMember(embedded.Config{DataDir: t.TempDir()}) {
		t.Error("an unreadable directory is not told from an empty one")
	}
}
