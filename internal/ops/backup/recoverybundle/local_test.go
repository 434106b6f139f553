package recoverybundle

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pgha/internal/ops/backup/repository"
	"pgha/tests/kit/must"
)

func TestLocalRepositoryHasItsKey(t *testing.T) {
	m, _ := bundleWriter(t, new("state"), new(uint64(1)))
	m.n.Paths.Lib, m.n.State.ClusterID = t.TempDir(), "ID"
	must.Succeed(t, os.MkdirAll(m.localRepoFile(""), 0o700))
	must.Succeed(t, m.storeLocalBundle(t.Context()))
	if !isPrivate(m.localRepoFile(localKeyFile)) {
		t.Error("other users can read the key")
	}
	moved := filepath.Join(t.TempDir(), "copy")
	must.Succeed(t, os.Rename(repository.LocalDir(m.n), moved))
	for _, dir := range []string{moved, moved + "/ID/"} {
		key, err := FindLocalKey(dir)
		must.Succeed(t, err)
		all, _, err := key.Bundles(t.Context(), nil, 0, nil)
		if err != nil || string(all[0].State) != "state" {
			t.Errorf("%s: %v, %v", dir, all, err)
		}
	}
	must.Succeed(t, os.CopyFS(moved+"/other", os.DirFS(moved+"/ID")))
	for dir, want := range map[string]string{t.TempDir(): "has no file", moved: "several clusters", moved + "/other": "rename it to ID"} {
		if _, err := FindLocalKey(dir); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
