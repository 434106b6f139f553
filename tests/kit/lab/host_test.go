//go:build integration || full

package lab

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"pgha/tests/kit/must"
)

func TestHostIsolation(t *testing.T) {
	ctx := testCtx(t)
	l := newLab(t, "aa", "bb")
	a, b := l.Host("aa"), l.Host("bb")
	script := `hostname; ls /run /dev/shm | tr '\n' ' '; echo; ls -A /etc/pgha /var/lib/pgha /var/log/pgha | grep -v : | tr -d '\n'; ` +
		`grep -c . /etc/hosts; cat /proc/1/comm; pwd; id -u; echo "$HOME"; mkdir /run/mine; echo $0 >/etc/pgha/pgha.yml`
	out, err := a.Run(ctx, "sh", "-c", script)
	must.Succeed(t, err)
	want := "aa\n/dev/shm: /run: \n5\npgha-lab-init\n/\n0\n/root\n"
	if got := strings.ReplaceAll(out, "  ", " "); !cmp.Equal(strings.Fields(got), strings.Fields(want)) {
		t.Error(cmp.Diff(strings.Fields(want), strings.Fields(got)))
	}
	if _, err := b.Run(ctx, "test", "!", "-e", "/run/mine", "-a", "!", "-e", "/etc/pgha/pgha.yml"); err != nil {
		t.Errorf("bb sees aa's files: %v", err)
	}
	for _, path := range []string{filepath.Join(a.Dir(), "etc/pgha.yml"), a.Path("/etc/pgha/pgha.yml"), a.Path("/run/mine")} {
		if _, err := os.Stat(path); err != nil {
			t.Error(err)
		}
	}
	if _, err := os.Stat("/etc/pgha/pgha.yml"); err == nil {
		t.Error("the machine sees aa's files")
	}
	out, err = a.RunAs(ctx, "postgres", "sh", "-c", `id -un; echo "$HOME"; echo good >/dev/shm/x && cat /dev/shm/x`)
	must.Succeed(t, err)
	if want := "postgres\n/var/lib/postgresql\ngood\n"; out != want {
		t.Errorf("as postgres: got %q, want %q", out, want)
	}
	if _, err := a.Run(ctx, "sh", "-c", "echo complaint >&2; exit 7"); err == nil ||
		!strings.Contains(err.Error(), "complaint") || !strings.Contains(err.Error(), "status 7") {
		t.Errorf("a failing command gives %v", err)
	}
	if err := a.CommandAs(ctx, "nobody-such", "true").Run(); err == nil {
		t.Error("ran as a user that does not exist")
	}
	// Run does not wait for background processes that hold the output open.
	if _, err := a.Run(ctx, "sh", "-c", "sleep 100000 &"); err != nil {
		t.Error(err)
	}
	for _, name := range []string{"aa", "X", "", "a", "../x", Clients, "much-too-long-name"} {
		if _, err := l.AddHost(ctx, name, HostOptions{}); err == nil {
			t.Errorf("added a host named %q", name)
		}
	}
}

func TestFullDisk(t *testing.T) {
	ctx := testCtx(t)
	l := newLab(t)
	a, err := l.AddHost(ctx, "aa", HostOptions{TmpfsBytes: 8 << 20})
	must.Succeed(t, err)
	_, err = a.Run(ctx, "sh", "-c", "echo kept >/var/lib/pgha/file")
	must.Succeed(t, err)
	undo, err := a.FillDisk("/var/lib/pgha")
	must.Succeed(t, err)
	if _, err := a.Run(ctx, "cp", "/etc/passwd", "/var/lib/pgha/more"); err == nil || !strings.Contains(err.Error(), "No space left") {
		t.Errorf("writing to a full disk gives %v", err)
	}
	must.Succeed(t, undo())
	_, err = a.Run(ctx, "cp", "/etc/passwd", "/var/lib/pgha/more")
	must.Succeed(t, err)
	must.Succeed(t, a.PowerOff())
	must.Succeed(t, a.PowerOn(ctx))
	if out, err := a.Run(ctx, "cat", "/var/lib/pgha/file"); err != nil || out != "kept\n" {
		t.Errorf("after a power cycle: %q, %v", out, err)
	}
	if _, err := os.Stat(filepath.Join(a.Dir(), "lib/file")); err == nil {
		t.Error("the tmpfs shows on the machine")
	}
	if _, err := a.FillDisk("/var/log/pgha"); err == nil {
		t.Error("filled the machine's disk")
	}
}
