//go:build integration || full

package install

import (
	"errors"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
)

// checked looks at the access to a data node's files.
func checked(p config.Paths) ([]string, error) {
	owners, err := LookupOwners(cluster.RoleData)
	if err != nil {
		return nil, err
	}
	return CheckAccess(p, cluster.RoleData, PKIDir(p, owners), owners)
}

// TestCheckAccess: what harms nobody is set right and told, anything else is refused and
// left as it is.
func TestCheckAccess(t *testing.T) {
	p, _ := founder(t)
	if _, err := checked(p); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{p.State(), p.Secrets()} {
		if err := os.Chmod(path, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Chmod(p.PKI(), 0o777); err != nil {
		t.Fatal(err)
	}
	mended, err := checked(p)
	if err != nil {
		t.Fatal(err)
	}
	if len(mended) != 3 || !strings.Contains(strings.Join(mended, "\n"), p.PKI()+" had mode 0777") {
		t.Errorf("set right: %q", mended)
	}
	modes := map[string]fs.FileMode{}
	for _, path := range []string{p.State(), p.Secrets(), p.PKI()} {
		st, err := os.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		modes[path] = st.Mode().Perm()
	}
	if diff := cmp.Diff(map[string]fs.FileMode{p.State(): 0o600, p.Secrets(): 0o600, p.PKI(): 0o711}, modes); diff != "" {
		t.Errorf("modes (-want +got):\n%s", diff)
	}
	for path, says := range map[string]string{
		p.PKI() + "/postgres.pem": "pgha cert renew", p.SealingKey(): "pgha rotate", p.PKI() + "/node.pem": "who may have taken a copy",
	} {
		if err := os.Chmod(path, 0o644); err != nil {
			t.Fatal(err)
		}
		if _, err := checked(p); err == nil || !strings.Contains(err.Error(), says) || !strings.Contains(err.Error(), path) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%s is open to others: %v", path, err)
		}
		if st, err := os.Stat(path); err != nil || st.Mode().Perm() != 0o644 {
			t.Errorf("%s was changed: %v, %v", path, st.Mode(), err)
		}
		if err := os.Chmod(path, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := checked(p); err != nil {
		t.Errorf("all is right again: %v", err)
	}
}

// TestCheckAccessFollowsLinks: directories that root has put on another disk are checked
// where they are.
func TestCheckAccessFollowsLinks(t *testing.T) {
	p, _ := founder(t)
	disk := t.TempDir()
	if _, err := checked(p); err != nil {
		t.Fatal(err)
	}
	move := func(dir, to, link string) error {
		return errors.Join(os.MkdirAll(filepath.Dir(to), 0o755), os.Rename(dir, to), os.Symlink(link, dir))
	}
	etcd, logs, lib := filepath.Join(disk, "etcd"), filepath.Join(disk, "deep", "log"), filepath.Join(disk, "lib")
	up, err := filepath.Rel(filepath.Dir(p.Log), logs)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(os.MkdirAll(p.Etcd(), 0o700), move(p.Etcd(), etcd, etcd), move(p.Log, logs, "./"+up), move(p.Lib, lib, lib), os.Chmod(etcd, 0o755)); err != nil {
		t.Fatal(err)
	}
	mended, err := checked(p)
	if err != nil {
		t.Fatal(err)
	}
	if len(mended) != 1 || !strings.Contains(mended[0], p.Etcd()+" had mode 0755") {
		t.Errorf("set right: %q", mended)
	}
	if st, err := os.Lstat(etcd); err != nil || st.Mode().Perm() != 0o700 {
		t.Errorf("the directory behind the link: %v, %v", st.Mode(), err)
	}
	for what, tc := range map[string]struct {
		spoil, mend func() error
		says        string
	}{
		"somebody else's link": {func() error { return os.Lchown(p.Etcd(), 1000, 0) }, func() error { return os.Lchown(p.Etcd(), 0, 0) }, "belongs to user 1000, who could change it: run chown -h root " + filepath.Join(lib, filepath.Base(p.Etcd()))},
		"a way that others write to": {func() error { return os.Chmod(filepath.Dir(logs), 0o757) }, func() error { return os.Chmod(filepath.Dir(logs), 0o755) },
			filepath.Dir(logs) + " on its way can be changed by others (mode 0757): run chmod go-w"},
		"an absent disk": {func() error { return os.Rename(etcd, etcd+"-") }, func() error { return os.Rename(etcd+"-", etcd) }, "is its disk mounted?"},
	} {
		if err := tc.spoil(); err != nil {
			t.Fatal(err)
		}
		if _, err := checked(p); err == nil || !strings.Contains(err.Error(), tc.says) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%s: %v, want %q", what, err, tc.says)
		}
		if err := tc.mend(); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := checked(p); err != nil {
		t.Errorf("all is right again: %v", err)
	}
	if err := errors.Join(os.Remove(p.Etcd()), os.Symlink(p.Etcd(), p.Etcd())); err != nil {
		t.Fatal(err)
	}
	if _, err := checked(p); err == nil || !strings.Contains(err.Error(), "leads nowhere") {
		t.Errorf("a link to itself: %v", err)
	}
	if err := errors.Join(os.Remove(p.Etcd()), os.Symlink(p.Config(), p.Etcd())); err != nil {
		t.Fatal(err)
	}
	if _, err := checked(p); err == nil || !strings.Contains(err.Error(), p.Etcd()+" is a file") {
		t.Errorf("a link to a file: %v", err)
	}
}

// TestMendLeavesTheOwner: the witness has no right to set an owner, and needs none
// where only the mode is wrong.
func TestMendLeavesTheOwner(t *testing.T) {
	path := filepath.Join(t.TempDir(), "f")
	for what, tc := range map[string]struct {
		want     guarded
		uid, gid int // before
		after    int // the group
	}{
		"a file that no group may read": {guarded{mode: 0o600}, 0, 1000, 1000},
		"a file for a group":            {guarded{mode: 0o640, gid: 105}, 0, 1000, 105},
		"a directory":                   {guarded{mode: 0o711, dir: true}, 1000, 1000, 1000},
	} {
		if err := errors.Join(os.WriteFile(path, nil, 0o644), os.Chmod(path, 0o666), os.Chown(path, tc.uid, tc.gid)); err != nil {
			t.Fatal(err)
		}
		before, err := os.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		if err := mend(path, tc.want, before.Sys().(*syscall.Stat_t)); err != nil {
			t.Fatal(err)
		}
		st, err := os.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		if sys := st.Sys().(*syscall.Stat_t); st.Mode().Perm() != tc.want.mode || sys.Uid != 0 || int(sys.Gid) != tc.after {
			t.Errorf("%s: mode %v of %d:%d", what, st.Mode(), sys.Uid, sys.Gid)
		}
	}
}

// founder writes what init writes.
func founder(t testing.TB) (config.Paths, config.State) {
	t.Helper()
	p := tempPaths(t)
	cfg := testConfig("n1", cluster.RoleData)
	cfg.Postgres.DataDir = DefaultDataDir(p, 15)
	s, err := PrepareInit(t.Context(), p, cfg, testSettings, []string{"db.example.com"}, nil)
	if err != nil {
		t.Fatal(err)
	}
	return p, s
}

var testSettings = cluster.Settings{Profile: "fast", ClientNets: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/16")}}
