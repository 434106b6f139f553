//go:build integration || full

package restore

import (
	"errors"
	"os"
	"testing"

	"pgha/internal/base/fsx"
	"pgha/internal/base/pgdata"
	"pgha/tests/kit/must"
)

func TestLinksToRootsDirectoriesAreRefused(t *testing.T) {
	const user = 12345
	private := t.TempDir() + "/pgha.making-x"
	p := Workspace{Dir: t.TempDir(), UID: user, GID: user, externalDirs: []string{private + "/new"}}
	must.Succeed(t, errors.Join(os.Mkdir(private, 0o700), p.mkdir(p.dataDir()),
		fsx.ChosenBy(user).Symlink(private, p.dataDir()+"/"+walDir)))
	must.Succeed(t, os.WriteFile(private+"/00000002.history", []byte(pgdata.TimelinePlaceholder), 0o600))
	for name, err := range map[string]error{
		"chown":   p.chownTree(private),
		"mkdir":   p.mkdir(p.externalDirs[0]),
		"read":    p.releaseTimelines(),
		"move":    finalizeLinkedDirs(p.dataDir(), "1"),
		"discard": deleteLinkedDirs(p.dataDir(), t.TempDir()),
	} {
		if !errors.Is(err, fsx.ErrUnsafePath) {
			t.Errorf("%s: got %v, want a refusal", name, err)
		}
	}
}
