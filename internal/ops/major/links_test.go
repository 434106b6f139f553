//go:build integration || full

package major

import (
	"errors"
	"os"
	"testing"

	"pgha/internal/base/fsx"
	"pgha/internal/pg/patroni"
	"pgha/supervisor"
)

func TestRootsFilesAreNotTakenForSettings(t *testing.T) {
	const user = 12345
	p, private := paths{oldData: t.TempDir(), newData: t.TempDir()}, t.TempDir()+"/private"
	err := errors.Join(os.WriteFile(private, nil, 0o600), os.Chown(p.oldData, user, user),
		fsx.ChosenBy(user).Symlink(private, p.oldData+"/"+patroni.AutoConf))
	if err != nil {
		t.Fatal(err)
	}
	m := &Upgrader{deps: Deps{LocalPostgres: &fakePostgres{user: supervisor.User{UID: user, GID: user}}}}
	for name, err := range map[string]error{"link": m.migrateConfig(t.Context(), p), "include": m.commentOutLine(private, "1")} {
		if !errors.Is(err, fsx.ErrUnsafePath) {
			t.Errorf("%s: got %v, want a refusal", name, err)
		}
	}
}
