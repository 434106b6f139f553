package pgdata

import (
	"errors"
	"io/fs"
	"os"
	"slices"
	"testing"
)

func TestUnreadable(t *testing.T) {
	dir := t.TempDir() + "/"
	err := errors.Join(os.Mkdir(dir+"base", 0o755), os.Chmod(dir+"base", 0o755))
	for name, mode := range map[string]fs.FileMode{"base/1": 0o600, "group": 0o640, "public": 0o644, "pgsql_tmp1": 0o600} {
		err = errors.Join(err, os.WriteFile(dir+name, nil, mode), os.Chmod(dir+name, mode))
	}
	if err != nil {
		t.Fatal(err)
	}
	owner := uint32(os.Getuid())
	for _, c := range []struct {
		user Reader
		deep bool
		want []string
	}{
		{Reader{UID: owner}, true, nil},
		{Reader{UID: owner + 1}, false, []string{dir + "group"}},
		{Reader{UID: owner + 1, Groups: []uint32{uint32(os.Getgid())}}, true, []string{dir + "base/1"}},
	} {
		if got := c.user.Unreadable(dir, c.deep); !slices.Equal(got, c.want) {
			t.Errorf("%+v, deep %v: %q, want %q", c.user, c.deep, got, c.want)
		}
	}
}
