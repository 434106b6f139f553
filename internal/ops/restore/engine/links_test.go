//go:build integration || full

package engine

import (
	"errors"
	"os"
	"testing"

	"pgha/internal/base/fsx"
	"pgha/internal/base/wal"
	"pgha/internal/ops/restore/datadirs"
	"pgha/tests/kit/must"
)

func TestLinksToRootsDirectoriesAreRefused(t *testing.T) {
	const user = 12345
	private := t.TempDir() + "/pgha.making-x"
	p := Workspace{Dir: t.TempDir(), UID: user, GID: user, ExternalDirs: []string{private + "/new"}}
	must.Succeed(t, errors.Join(os.Mkdir(private, 0o700), p.Mkdir(p.DataDir()),
		fsx.ChosenBy(user).Symlink(private, p.DataDir()+"/"+datadirs.WALDir)))
	must.Succeed(t, os.WriteFile(private+"/00000002.history", []byte(wal.HistoryPlaceholder), 0o600))
	for name, err := range map[string]error{
		"chown":   p.ChownTree(private),
		"mkdir":   p.Mkdir(p.ExternalDirs[0]),
		"read":    p.releaseTimelines(),
		"move":    datadirs.FinalizeLinked(p.DataDir(), "1"),
		"discard": datadirs.DeleteLinked(p.DataDir(), t.TempDir()),
	} {
		if !errors.Is(err, fsx.ErrUnsafePath) {
			t.Errorf("%s: got %v, want a refusal", name, err)
		}
	}
}
