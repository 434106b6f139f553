package doctor

import (
	"crypto/md5"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"pgha/internal/base/remedy"
	"pgha/internal/model/config"
	"pgha/tests/kit/must"
)

func TestNamedFileLeadsToItsPackage(t *testing.T) {
	const library, module = "/usr/lib/x/libxml2.so.2", "/usr/lib/python3.13/lib-dynload/_ssl.cpython-313.so"
	root := t.TempDir()
	write := func(path, text string) {
		must.Succeed(t, os.MkdirAll(filepath.Dir(root+path), 0o755))
		must.Succeed(t, os.WriteFile(root+path, []byte(text), 0o644))
		must.Succeed(t, os.Chmod(root+path, 0o644))
	}
	sum := md5.Sum([]byte("intact"))
	write(dpkgDir+"/info/owner:amd64.list", library+"\n"+module+"\n")
	write(dpkgDir+"/info/owner:amd64.md5sums", fmt.Sprintf("%x  %s\n%[1]x  %[3]s\n", sum, library[1:], module[1:]))
	for text, path := range map[string]string{
		"postgres: error while loading shared libraries: libxml2.so.2: cannot open": library,
		"ModuleNotFoundError: No module named '_ssl'":                               module,
		`could not load library "` + module + `": file too short`:                   module,
	} {
		for want, damage := range map[string]func(string) error{
			"is missing":      os.Remove,
			"differs":         func(path string) error { return os.Truncate(path, 2) },
			"is not readable": func(path string) error { return os.Chmod(path, 0o600) },
		} {
			write(path, "intact")
			if name, fault := findNamedDamage(root, text); name != "" {
				t.Errorf("%s: an intact file is blamed: %s", text, fault)
			}
			must.Succeed(t, damage(root+path))
			if name, fault := findNamedDamage(root, text); name != "owner" || !strings.HasPrefix(fault, path+" "+want) {
				t.Errorf("%s, %s: got %q, %q", text, want, name, fault)
			}
			if name, _ := findNamedDamage(root, "libother.so.1; /usr/bin/other"); name != "" {
				t.Errorf("%s is blamed for another file", name)
			}
		}
	}
}

func TestClosedDirectoryIsNamed(t *testing.T) {
	root, stranger := t.TempDir(), syscall.Credential{Uid: 54321, Gid: 54321}
	for mode, want := range map[os.FileMode]string{0o750: "chmod o+x " + remedy.Quote(root), 0o711: ""} {
		must.Succeed(t, os.Chmod(root, mode))
		if _, command := remedy.Split(checkWay(root, "/absent", stranger)); command != want {
			t.Errorf("mode %o: got %q, want %q", mode, command, want)
		}
	}
	must.Succeed(t, os.Mkdir(root+"/closed", 0o700))
	must.Succeed(t, os.Chmod(root, 0o777))
	if err := checkWay(root, "/closed", stranger); err != nil {
		t.Errorf("a command for a path that others can redirect: %v", err)
	}
}

func TestDecideRestriction(t *testing.T) {
	cfg := config.Default()
	cfg.Postgres.BinDir = "/usr/lib/postgresql/17/bin"
	for line, want := range map[string]bool{
		"LimitNOFILE=64:4096": true, "TasksMax = 20": true, "MemoryMax=64M": true, "LimitFSIZE=1M": true,
		"ReadOnlyPaths=/srv -/var/log/pgha/postgres": true, "InaccessiblePaths=/usr/lib/postgresql": true,
		"LimitNOFILE=65536": false, "MemoryMax=8G": false, "MemoryMax=1T": false, "MemoryMax=50%": false, "TasksMax=infinity": false,
		"#TasksMax=20": false, "TimeoutStopSec=15": false, "ReadOnlyPaths=/": false, "ReadWritePaths=/var/lib/pgha": false,
		"InaccessiblePaths=/home": false,
	} {
		_, command := remedy.Split(decideRestriction("/etc/a.conf", "[Service]\n"+line+"\n", cfg, config.DefaultPaths()))
		if strings.HasPrefix(command, "sed -i '2s/^/#/' /etc/a.conf && ") != want {
			t.Errorf("%s: got %q", line, command)
		}
	}
}

func TestReplacedPythonIsLinkedBack(t *testing.T) {
	root := t.TempDir()
	at := func(path string) string { return filepath.Join(root, path) }
	must.Succeed(t, errors.Join(os.MkdirAll(at("usr/bin"), 0o755), os.MkdirAll(at("usr/share/python3"), 0o755),
		os.WriteFile(at("usr/share/python3/debian_defaults"), []byte("[DEFAULT]\ndefault-version = python3.13\n"), 0o644),
		os.WriteFile(at("usr/bin/python3.13"), nil, 0o755), os.Symlink("shim", at(systemPython))))
	_, command := remedy.Split(findReplacedPython(root))
	command = strings.Replace(command, " /", " "+root+"/", 1)
	if out, err := exec.CommandContext(t.Context(), "sh", "-c", command).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", command, err, out)
	}
	if err := findReplacedPython(root); err != nil {
		t.Errorf("after the repair: %v", err)
	}
}

func TestReadOnlyEntryIsCorrected(t *testing.T) {
	const table = "/dev/a /log ext4 errors=remount-ro 0 1\n#/dev/b /log ext4 ro\n/dev/c /cd iso9660 ro\n/dev/d /log/ ext4 ro,noatime 0 0\n"
	isNeeded := func(point string) bool { return point == "/log" }
	file := filepath.Join(t.TempDir(), "fstab")
	must.Succeed(t, os.WriteFile(file, []byte(table), 0o600))
	_, command := remedy.Split(decideReadOnlyEntry(table, isNeeded))
	edit := strings.Replace(strings.Split(command, " && ")[1], "/etc/fstab", file, 1)
	must.Succeed(t, exec.CommandContext(t.Context(), "sh", "-c", edit).Run())
	got, err := os.ReadFile(file)
	if err != nil || string(got) != strings.Replace(table, "ro,noatime", "rw,noatime", 1) {
		t.Errorf("after %s: %s, %v", edit, got, err)
	}
}
