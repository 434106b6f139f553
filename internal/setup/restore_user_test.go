package setup

import (
	"os"
	"path/filepath"
	"testing"
)

func TestRepositoryOwner(t *testing.T) {
	dir := t.TempDir()
	backups := filepath.Join(dir, "id")
	if err := os.Mkdir(backups, 0o750); err != nil {
		t.Fatal(err)
	}
	owner := os.Geteuid()
	if owner == 0 {
		owner = 102
	}
	if err := os.Chown(backups, owner, -1); err != nil {
		t.Fatal(err)
	}
	if uid, ok := repositoryOwner("file://"+dir, "id"); !ok || int(uid) != owner {
		t.Errorf("the owner is %d (found: %t), want %d", uid, ok, owner)
	}
	for _, location := range []string{"file://" + t.TempDir(), "s3://bucket" + dir + "?region=r", "invalid"} {
		if uid, ok := repositoryOwner(location, "id"); ok {
			t.Errorf("%s has the owner %d, want none", location, uid)
		}
	}
}
