//go:build integration || full

package restore

import (
	"errors"
	"os"
	"testing"

	"pgha/internal/base/fsx"
)

func TestLinksToRootsDirectoriesAreRefused(t *testing.T) {
	const user = 12345
	private := t.TempDir() + "/" + inMaking + "x"
	p := Place{Dir: t.TempDir(), UID: user, GID: user, outside: []string{private + "/new"}}
	must(t, errors.Join(os.Mkdir(private, 0o700), p.mkdir(p.data()), fsx.ChosenBy(user).Symlink(private, p.data()+"/"+walDir)))
	must(t, os.WriteFile(private+"/00000002.history", []byte(numberTaken), 0o600))
	for name, err := range map[string]error{
		"chown":   p.own(private),
		"mkdir":   p.mkdir(p.outside[0]),
		"read":    p.release(),
		"move":    keepParts(p.data(), "1"),
		"discard": discardParts(p.data(), t.TempDir()),
	} {
		if !errors.Is(err, fsx.ErrUnsafePath) {
			t.Errorf("%s: got %v, want a refusal", name, err)
		}
	}
}
