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
	p, private := paths{old: t.TempDir(), fresh: t.TempDir()}, t.TempDir()+"/private"
	err := errors.Join(os.WriteFile(private, nil, 0o600), os.Chown(p.old, user, user),
		fsx.ChosenBy(user).Symlink(private, p.old+"/"+patroni.AutoConf))
	if err != nil {
		t.Fatal(err)
	}
	m := &Majors{host: Host{LocalPostgres: &fakePostgres{user: supervisor.User{UID: user, GID: user}}}}
	for name, err := range map[string]error{"link": m.carryConf(t.Context(), p), "include": m.comment(private, "1")} {
		if !errors.Is(err, fsx.ErrUnsafePath) {
			t.Errorf("%s: got %v, want a refusal", name, err)
		}
	}
}
