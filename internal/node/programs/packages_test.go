package programs

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"pgha/internal/base/apt"
)

// TestReplacedOnDisk replaces the program of a real process, as dpkg does.
func TestReplacedOnDisk(t *testing.T) {
	dir := t.TempDir()
	program := filepath.Join(dir, "program")
	install := func(path string) {
		t.Helper()
		data, err := os.ReadFile("/bin/sleep")
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path+".new", data, 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(path+".new", path); err != nil {
			t.Fatal(err)
		}
	}
	install(program)
	cmd := exec.Command(program, "1000")
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() { _, _ = cmd.Process.Kill(), cmd.Wait() }()
	script := filepath.Join(dir, "script")
	if err := os.WriteFile(script, nil, 0o644); err != nil {
		t.Fatal(err)
	}
	r := runningProcess{component: "a part", pid: cmd.Process.Pid, binary: program,
		scripts: []string{script, filepath.Join(dir, "none")}, started: time.Now().Add(time.Minute)}
	check := func(name string, r runningProcess, want string) {
		t.Helper()
		got, err := replacedOnDisk("/proc", r)
		if err != nil || got != want {
			t.Errorf("%s: %q, %v, want %q", name, got, err, want)
		}
	}
	check("nothing was replaced", r, "")
	later := r
	later.started = time.Now().Add(-time.Hour)
	check("a script", later, "its package was installed after it started")
	install(program)
	check("the program", r, program+" was replaced")
	unnamed := r
	unnamed.binary = ""
	check("the program, by the process's own name for it", unnamed, program+" was replaced")
	if err := os.Remove(program); err != nil {
		t.Fatal(err)
	}
	check("a program that was removed", r, "")
	if err := cmd.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_ = cmd.Wait() // it was killed
	if cause, err := replacedOnDisk("/proc", r); err == nil {
		t.Errorf("a process that has ended: %q, and no error", cause)
	}
}

func TestReplacedLibrary(t *testing.T) {
	for text, want := range map[string]string{
		"7f01-7f02 r-xp 00000000 08:01 11 /usr/lib/x86_64-linux-gnu/libssl.so.3":              "",
		"7f01-7f02 r-xp 00000000 08:01 11 /usr/lib/x86_64-linux-gnu/libssl.so.3 (deleted)":    "/usr/lib/x86_64-linux-gnu/libssl.so.3",
		"7f01-7f02 r-xp 00000000 08:01 11 /lib/x86_64-linux-gnu/libc.so.6 (deleted)":          "/lib/x86_64-linux-gnu/libc.so.6",
		"7f01-7f02 r--p 00000000 08:01 11 /usr/lib/locale/C.utf8/LC_CTYPE (deleted)":          "", // not executable
		"7f01-7f02 rw-s 00000000 00:01 11 /dev/zero (deleted)\n7f01-7f02 r-xp 0 00:01 11 x":   "",
		"7f01-7f02 rwxs 00000000 00:01 11 /dev/shm/PostgreSQL.1 (deleted)\n0-1 r-xp 0 0:0 0 ": "",
	} {
		if got := replacedLibrary([]byte(text + "\n")); got != want {
			t.Errorf("%q: %q, want %q", text, got, want)
		}
	}
}

func TestMinorUpgrades(t *testing.T) {
	got := minorUpgrades(map[string]apt.Candidate{
		"postgresql-15": {Installed: "15.14-1", Available: "15.15-1"}, "postgresql-common": {Installed: "248+deb12u1", Available: "278"},
		"postgresql": {Installed: "15+248", Available: "17+278"}, "haproxy": {Installed: "2.6.12-1", Available: "3.0.11-1"},
		"libpq5": {Installed: "15.14-1", Available: "17.2-1"}, "pgbackrest": {Available: "2.44-1"},
	})
	if d := cmp.Diff([]string{"libpq5", "postgresql-15", "postgresql-common"}, got); d != "" {
		t.Errorf("packages (-want +got):\n%s", d)
	}
}
