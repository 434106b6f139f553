//go:build integration || full

package fsx

import (
	"errors"
	"os"
	"testing"

	"pgha/tests/kit/must"
)

func TestLinksOfOtherUsers(t *testing.T) {
	const user, other = 12345, 12346
	operations := map[string]func(link string) error{
		"read":       func(link string) error { _, err := ReadFile(link + "/file"); return err },
		"write":      func(link string) error { return WriteFile(link+"/file", nil, 0o600, user, user) },
		"chown":      func(link string) error { return MakeDir(link, 0o700, user, user) },
		"mkdir":      func(link string) error { return MakeDir(link+"/new", 0o700, user, user) },
		"remove":     func(link string) error { return Remove(link + "/file") },
		"remove all": func(link string) error { return RemoveAll(link + "/file") },
		"move out":   func(link string) error { return Rename(link+"/file", link+".moved") },
		"move in":    func(link string) error { return Rename(link+".file", link+"/file") },
	}
	for _, c := range []struct {
		linkOwner, targetOwner int
		relative               bool
		want                   error
	}{
		{user, user, false, nil}, {user, user, true, nil}, {0, 0, false, nil}, {0, user, true, nil},
		{user, 0, false, ErrUnsafePath}, {user, 0, true, ErrUnsafePath}, {user, other, false, ErrUnsafePath}, {0, 0, true, ErrUnsafePath},
	} {
		for name, operation := range operations {
			top := t.TempDir()
			link, target := top+"/home/link", top+"/target"
			write(t, link+".file", "")
			write(t, target+"/file", "text")
			must.Succeed(t, errors.Join(os.Chown(top+"/home", user, user), os.Chown(target, c.targetOwner, KeepOwner)))
			must.Succeed(t, ChosenBy(c.linkOwner).Symlink(map[bool]string{false: target, true: "../target"}[c.relative], link))
			if err := operation(link); !errors.Is(err, c.want) {
				t.Errorf("%s, %+v: got %v", name, c, err)
			}
			owner, err := OwnerOf(target)
			must.Succeed(t, err)
			if text, _ := os.ReadFile(target + "/file"); c.want != nil && (string(text) != "text" || int(owner) != c.targetOwner) {
				t.Errorf("%s, %+v: the target was changed", name, c)
			}
		}
	}
}
