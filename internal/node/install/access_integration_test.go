//go:build integration || full

package install

import (
	"errors"
	"io/fs"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"

	"pgha/internal/base/remedy"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/supervisor"
	"pgha/tests/kit/must"
)

func checkDataNodeAccess(p config.Paths) ([]string, error) {
	owners, err := LookupOwners(cluster.RoleData)
	if err != nil {
		return nil, err
	}
	return PrepareStart(p, owners)
}

// One refusal names all files, and one fix suffices.
func TestFixAccess(t *testing.T) {
	for _, mistake := range [][]string{{"chmod", "-R", "777"}, {"chown", "-R", "postgres:"}, {"chown", "-R", "nobody:"}} {
		p, _ := initTestNode(t)
		if out, err := exec.CommandContext(t.Context(), mistake[0], append(mistake[1:], p.Lib, p.Etc)...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		if plan := strings.Join(PlanFix(p), "\n"); !strings.Contains(plan, p.SealingKey()) || !strings.Contains(plan, "if you trust") {
			t.Errorf("%v: plan: %s", mistake, plan)
		}
		_, err := checkDataNodeAccess(p)
		for _, want := range []string{p.State(), p.Config(), p.SealingKey(), config.AdminBundlePath(p), remedy.Fix} {
			if err == nil || strings.Count(err.Error(), want) != 1 {
				t.Errorf("%v: got %v, want %s once", mistake, err, want)
			}
		}
		if err := Fix(p); err != nil {
			t.Errorf("%v: fix: %v", mistake, err)
		}
		if repaired, err := checkDataNodeAccess(p); err != nil || len(repaired) > 0 {
			t.Errorf("%v: after the fix: %q, %v", mistake, repaired, err)
		}
	}
}

func TestCheckStartListsDamagedFiles(t *testing.T) {
	p, _ := initTestNode(t)
	for _, step := range []struct {
		damage string
		wants  []string
	}{
		{p.Marks(), []string{p.Marks(), "no spare copy"}},
		{p.Config(), []string{p.Marks(), p.Config()}},
		{p.State(), []string{p.State(), "pgha reset --force"}},
	} {
		if err := os.WriteFile(step.damage, []byte("{"), 0o600); err != nil {
			t.Fatal(err)
		}
		for _, want := range step.wants {
			if err := CheckStart(p); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: got %v, want %s", step.damage, err, want)
			}
		}
	}
}

// Harmless deviations are repaired and reported. Others are rejected and left unchanged.
func TestCheckAccess(t *testing.T) {
	p, _ := initTestNode(t)
	if _, err := checkDataNodeAccess(p); err != nil {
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
	repaired, err := checkDataNodeAccess(p)
	if err != nil {
		t.Fatal(err)
	}
	if len(repaired) != 3 || !strings.Contains(strings.Join(repaired, "\n"), p.PKI()+" had mode 0777") {
		t.Errorf("set right: %q", repaired)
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
	for path, wantErr := range map[string]string{
		p.PKI() + "/postgres.pem": "pgha cert renew", p.SealingKey(): "pgha rotate", p.PKI() + "/node.pem": "may have taken a copy",
	} {
		if err := os.Chmod(path, 0o644); err != nil {
			t.Fatal(err)
		}
		if _, err := checkDataNodeAccess(p); err == nil || !strings.Contains(err.Error(), wantErr) ||
			!strings.Contains(err.Error(), path) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%s is open to others: %v", path, err)
		}
		if st, err := os.Stat(path); err != nil || st.Mode().Perm() != 0o644 {
			t.Errorf("%s was changed: %v, %v", path, st.Mode(), err)
		}
		if err := os.Chmod(path, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := checkDataNodeAccess(p); err != nil {
		t.Errorf("all is right again: %v", err)
	}
}

// Directories that root has linked to another disk are checked at their target.
func TestCheckAccessFollowsLinks(t *testing.T) {
	p, _ := initTestNode(t)
	disk := t.TempDir()
	if _, err := checkDataNodeAccess(p); err != nil {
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
	if err := errors.Join(os.MkdirAll(p.Etcd(), 0o700), move(p.Etcd(), etcd, etcd), move(p.Log, logs, "./"+up),
		move(p.Lib, lib, lib), os.Chmod(etcd, 0o755)); err != nil {
		t.Fatal(err)
	}
	repaired, err := checkDataNodeAccess(p)
	if err != nil {
		t.Fatal(err)
	}
	if len(repaired) != 1 || !strings.Contains(repaired[0], p.Etcd()+" had mode 0755") {
		t.Errorf("set right: %q", repaired)
	}
	if st, err := os.Lstat(etcd); err != nil || st.Mode().Perm() != 0o700 {
		t.Errorf("the directory behind the link: %v, %v", st.Mode(), err)
	}
	for name, tc := range map[string]struct {
		corrupt, repair func() error
		wantErr         string
	}{
		"somebody else's link": {func() error { return os.Lchown(p.Etcd(), 1000, 0) }, func() error { return os.Lchown(p.Etcd(), 0, 0) },
			"belongs to user 1000, who could change it: run chown -h root " + filepath.Join(lib, filepath.Base(p.Etcd()))},
		"a way that others write to": {func() error { return os.Chmod(filepath.Dir(logs), 0o757) },
			func() error { return os.Chmod(filepath.Dir(logs), 0o755) },
			filepath.Dir(logs) + " in its path can be changed by others (mode 0757): run chmod go-w"},
		"an absent disk": {func() error { return os.Rename(etcd, etcd+"-") },
			func() error { return os.Rename(etcd+"-", etcd) }, "is its disk mounted?"},
	} {
		if err := tc.corrupt(); err != nil {
			t.Fatal(err)
		}
		if _, err := checkDataNodeAccess(p); err == nil || !strings.Contains(err.Error(), tc.wantErr) ||
			strings.Contains(err.Error(), "\n") {
			t.Errorf("%s: %v, want %q", name, err, tc.wantErr)
		}
		if err := tc.repair(); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := checkDataNodeAccess(p); err != nil {
		t.Errorf("all is right again: %v", err)
	}
	if err := errors.Join(os.Remove(p.Etcd()), os.Symlink(p.Etcd(), p.Etcd())); err != nil {
		t.Fatal(err)
	}
	if _, err := checkDataNodeAccess(p); err == nil || !strings.Contains(err.Error(), "too many levels of symbolic links") {
		t.Errorf("a link to itself: %v", err)
	}
	if err := errors.Join(os.Remove(p.Etcd()), os.Symlink(p.Config(), p.Etcd())); err != nil {
		t.Fatal(err)
	}
	if _, err := checkDataNodeAccess(p); err == nil || !strings.Contains(err.Error(), p.Etcd()+" is a file") {
		t.Errorf("a link to a file: %v", err)
	}
}

// A witness may not call chown, and need not if only the mode is wrong.
func TestRepairAccessSkipsNeedlessChown(t *testing.T) {
	path := filepath.Join(t.TempDir(), "f")
	for name, tc := range map[string]struct {
		want     accessRule
		uid, gid int // before
		wantGID  int
	}{
		"a file that no group may read": {accessRule{mode: 0o600}, 0, 1000, 1000},
		"a file for a group":            {accessRule{mode: 0o640, gid: 105}, 0, 1000, 105},
		"a directory":                   {accessRule{mode: 0o711, dir: true}, 1000, 1000, 1000},
	} {
		if err := errors.Join(os.WriteFile(path, nil, 0o644), os.Chmod(path, 0o666), os.Chown(path, tc.uid, tc.gid)); err != nil {
			t.Fatal(err)
		}
		before, err := os.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		if err := repairAccess(path, tc.want, fileAttrs{before.Mode(), tc.uid, tc.gid}); err != nil {
			t.Fatal(err)
		}
		st, err := os.Stat(path)
		if err != nil {
			t.Fatal(err)
		}
		if sys := st.Sys().(*syscall.Stat_t); st.Mode().Perm() != tc.want.mode || sys.Uid != 0 || int(sys.Gid) != tc.wantGID {
			t.Errorf("%s: mode %v of %d:%d", name, st.Mode(), sys.Uid, sys.Gid)
		}
	}
}

// initTestNode writes the files of pgha init.
func initTestNode(t testing.TB) (config.Paths, config.State) {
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

func TestRepositoryIsGivenBackWithoutSecretsAndLinks(t *testing.T) {
	const former, present = 20001, 20002
	base := t.TempDir()
	at := func(name string) string { return filepath.Join(base, name) }
	must.Succeed(t, os.MkdirAll(at("repo/id/archive"), 0o700))
	want := map[string]int{"repo/id/archive/wal": present, "repo/id/recovery-key": former, "linked": former, "pointed-to": former}
	for name := range want {
		must.Succeed(t, errors.Join(os.WriteFile(at(name), nil, 0o600), os.Chown(at(name), former, former)))
	}
	want["repo/id/roots"], want["repo/id/archive"] = 0, present
	must.Succeed(t, errors.Join(os.WriteFile(at("repo/id/roots"), nil, 0o600), os.Link(at("linked"), at("repo/id/hard")),
		os.Symlink("../../pointed-to", at("repo/id/outside")), os.Symlink("recovery-key", at("repo/id/inside"))))
	user := supervisor.User{UID: present, GID: present}
	must.Succeed(t, chownTree(at("repo"), user, false))
	for name, uid := range want {
		var st syscall.Stat_t
		if err := syscall.Lstat(at(name), &st); err != nil || int(st.Uid) != uid {
			t.Errorf("%s belongs to %d, want %d: %v", name, st.Uid, uid, err)
		}
	}
	if hasForeignEntry(at("repo"), user) {
		t.Error("the repair would be offered again")
	}
}
