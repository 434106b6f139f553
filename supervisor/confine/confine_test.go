//go:build integration || full

package confine

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"
	"unsafe"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"
)

const testUID = 61001

// TestMain also lets the test binary run as the confined helper.
func TestMain(m *testing.M) {
	if len(os.Args) > 2 && os.Args[1] == "try" {
		if err := json.NewEncoder(os.Stdout).Encode(tryAll(os.Args[2])); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		os.Exit(0)
	}
	os.Exit(m.Run())
}

// attempts are the operations that the helper tries in dir. Names that begin with "may" must be allowed.
var attempts = map[string]func(dir string) error{
	"may write below its own directory": func(dir string) error {
		return os.WriteFile(filepath.Join(dir, "own", "new"), []byte("x"), 0o666)
	},
	"may make a socket there": func(dir string) error {
		l, err := net.Listen("unix", filepath.Join(dir, "own", "socket"))
		if err != nil {
			return err
		}
		return l.Close()
	},
	"may listen": func(string) error {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return err
		}
		return l.Close()
	},
	"may run a program": func(string) error { return exec.Command("/bin/true").Run() },
	"may read /etc":     func(string) error { _, err := os.ReadFile("/etc/passwd"); return err },

	"write a file elsewhere": func(dir string) error { return os.WriteFile(filepath.Join(dir, "other", "new"), nil, 0o666) },
	"read a file elsewhere":  func(dir string) error { _, err := os.ReadFile(filepath.Join(dir, "other", "file")); return err },
	"mount":                  func(dir string) error { return unix.Mount("none", filepath.Join(dir, "own"), "tmpfs", 0, "") },
	"make a user namespace":  func(string) error { return rawSyscall(unix.SYS_CLONE, unix.CLONE_NEWUSER|uintptr(unix.SIGCHLD)) },
	"leave its namespaces":   func(string) error { return unix.Unshare(unix.CLONE_NEWUSER) },
	"trace":                  tryPtrace,
	"read memory": func(string) error {
		b, c := []byte{1}, []byte{2}
		_, err := unix.ProcessVMReadv(os.Getpid(), []unix.Iovec{{Base: &b[0], Len: 1}},
			[]unix.RemoteIovec{{Base: uintptr(unsafe.Pointer(&c[0])), Len: 1}}, 0)
		return err
	},
	"use keys":        func(string) error { _, err := unix.KeyctlGetKeyringID(unix.KEY_SPEC_PROCESS_KEYRING, true); return err },
	"use io_uring":    func(string) error { return ioUringSetup() },
	"handle faults":   func(string) error { return rawSyscall(unix.SYS_USERFAULTFD, unix.O_CLOEXEC|1) },
	"load a program":  func(string) error { return rawSyscall(unix.SYS_BPF, 0, 0, 0) },
	"become root":     func(string) error { return syscall.Setuid(0) },
	"raise its limit": func(string) error { return unix.Setrlimit(unix.RLIMIT_CORE, &unix.Rlimit{Cur: 1, Max: 1}) },
	"be raised by a file": func(dir string) error {
		out, err := exec.Command(filepath.Join(dir, "own", "id"), "-u").CombinedOutput()
		if err == nil && strings.TrimSpace(string(out)) != "0" {
			err = fmt.Errorf("it is %s", out)
		}
		return err
	},
}

// tryPtrace seizes a child without stopping it.
func tryPtrace(string) error {
	cmd := exec.Command("/bin/sleep", "60")
	if err := cmd.Start(); err != nil {
		return err
	}
	const seize = 0x4206
	err := rawSyscall(unix.SYS_PTRACE, seize, uintptr(cmd.Process.Pid))
	_ = cmd.Process.Kill()
	_ = cmd.Wait()
	return err
}

func ioUringSetup() error {
	var params [120]byte
	fd, _, errno := unix.Syscall(425, 1, uintptr(unsafe.Pointer(&params[0])), 0)
	if errno != 0 {
		return errno
	}
	return unix.Close(int(fd))
}

func rawSyscall(nr uintptr, args ...uintptr) error {
	var a [5]uintptr
	copy(a[:], args)
	r, _, errno := unix.RawSyscall6(nr, a[0], a[1], a[2], a[3], a[4], 0)
	if errno != 0 {
		return errno
	}
	if nr == unix.SYS_CLONE && r == 0 { // the child
		_, _, _ = unix.RawSyscall(unix.SYS_EXIT, 0, 0, 0) // it does not return
	}
	return nil
}

// tryAll returns the error text of each attempt, or "" on success.
func tryAll(dir string) map[string]string {
	got := map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(attempts)) {
		got[name] = ""
		if err := attempts[name](dir); err != nil {
			got[name] = err.Error()
		}
	}
	return got
}

// setupTestDir creates the files for the attempts and a world-executable copy of the test binary.
func setupTestDir(t *testing.T) (dir, program string) {
	t.Helper()
	dir = t.TempDir()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	for d := dir; d != os.TempDir(); d = filepath.Dir(d) {
		must(os.Chmod(d, 0o755))
	}
	self, err := os.ReadFile("/proc/self/exe")
	must(err)
	id, err := os.ReadFile("/usr/bin/id")
	must(err)
	for _, sub := range []string{"own", "other", "bin"} {
		must(os.Mkdir(filepath.Join(dir, sub), 0o777))
		must(os.Chmod(filepath.Join(dir, sub), 0o777))
	}
	program = filepath.Join(dir, "bin", "helper")
	must(os.WriteFile(program, self, 0o755))
	must(os.WriteFile(filepath.Join(dir, "other", "file"), nil, 0o644))
	must(os.WriteFile(filepath.Join(dir, "own", "id"), id, 0o755))
	must(os.Chmod(filepath.Join(dir, "own", "id"), 0o755|os.ModeSetuid))
	return dir, program
}

func runAttempts(t *testing.T, cmd *exec.Cmd) map[string]string {
	t.Helper()
	var out, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr, cmd.Env = &out, &stderr, []string{"PATH=/usr/bin:/bin"}
	if err := cmd.Run(); err != nil {
		t.Fatalf("%v: %s", err, stderr.String())
	}
	var got map[string]string
	if err := json.Unmarshal(out.Bytes(), &got); err != nil {
		t.Fatal(err)
	}
	return got
}

// The helper tries allowed and denied operations. An unconfined run is the control.
func TestPolicyIsEnforced(t *testing.T) {
	dir, program := setupTestDir(t)
	unconfined := exec.Command(program, "try", dir)
	unconfined.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: testUID, Gid: testUID}}
	before := runAttempts(t, unconfined)
	var core unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_CORE, &core); err == nil && core.Max == 0 {
		t.Log("the inherited hard limit for core dumps is 0, as under sudo: an unconfined process cannot raise it either")
		delete(before, "raise its limit")
	}
	for name, errText := range before {
		privileged := slices.Contains([]string{"mount", "load a program", "become root", "make a user namespace", "leave its namespaces"},
			name)
		if errText != "" && !privileged {
			t.Errorf("unconfined: %s: %s, so that the test shows nothing", name, errText)
		}
	}
	user := &User{UID: testUID, GID: testUID}
	files := []string{"write a file elsewhere", "read a file elsewhere"}
	for name, c := range map[string]struct {
		policy  Policy
		allowed []string
	}{
		"database":               {Policy{Profile: Database, User: user}, files},
		"database with io_uring": {Policy{Profile: Database, User: user, IOUring: true}, append([]string{"use io_uring"}, files...)},
		"proxy": {Policy{Profile: Proxy, User: user, Read: []string{filepath.Join(dir, "bin")},
			Write: []string{filepath.Join(dir, "own")}}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			for name, errText := range runAttempts(t, c.policy.Command(t.Context(), program, "try", dir)) {
				wantAllowed := strings.HasPrefix(name, "may ") || slices.Contains(c.allowed, name)
				if wantAllowed != (errText == "") {
					t.Errorf("%s: %q", name, errText)
				}
			}
			if err := os.Remove(filepath.Join(dir, "own", "new")); err != nil {
				t.Error(err)
			}
		})
	}
}

// parseProcStatus extracts the given fields of /proc/PID/status.
func parseProcStatus(t *testing.T, text string, keys ...string) map[string]string {
	t.Helper()
	got := map[string]string{}
	for line := range strings.Lines(text) {
		if k, v, _ := strings.Cut(line, ":"); slices.Contains(keys, k) {
			got[k] = strings.Join(strings.Fields(v), " ")
		}
	}
	return got
}

func TestStatusOfConfined(t *testing.T) {
	p := Policy{Profile: Database, User: &User{UID: testUID, GID: testUID + 1, Groups: []uint32{testUID + 2}}}
	cmd := p.Command(t.Context(), "/bin/sh", "-c", "umask; ulimit -Hc; tr '\\0' ' ' </proc/self/cmdline; echo; env; exec cat /proc/self/status")
	cmd.Env = []string{"A=b"}
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	want := map[string]string{
		"Uid": "61001 61001 61001 61001", "Gid": "61002 61002 61002 61002", "Groups": "61003", "NoNewPrivs": "1", "Seccomp": "2",
	}
	for _, k := range []string{"CapInh", "CapPrm", "CapEff", "CapBnd", "CapAmb"} {
		want[k] = "0000000000000000"
	}
	if d := cmp.Diff(want, parseProcStatus(t, string(out), slices.Collect(maps.Keys(want))...)); d != "" {
		t.Errorf("status (-want +got):\n%s", d)
	}
	if head := "0077\n0\ntr \\0   \n"; !strings.HasPrefix(string(out), head) && !strings.HasPrefix(string(out), "0077\n0\n") {
		t.Errorf("umask and limit of core dumps:\n%s", out)
	}
	if strings.Contains(string(out), shimName) || !strings.Contains(string(out), "\nA=b\n") {
		t.Errorf("the command line or the environment is another:\n%s", out)
	}
}

// A failed essential step keeps the program from running; a redundant restriction may be skipped.
func TestOnlyEssentialFailuresPreventExec(t *testing.T) {
	runtime.LockOSThread() // the thread drops capabilities and exits with the test
	drop := func(c uint) {
		head := unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}
		var caps [2]unix.CapUserData
		if err := unix.Capget(&head, &caps[0]); err != nil {
			t.Fatal(err)
		}
		caps[0].Inheritable = caps[0].Permitted
		if err := unix.Capset(&head, &caps[0]); err != nil {
			t.Fatal(err)
		}
		if err := unix.Prctl(unix.PR_CAPBSET_DROP, uintptr(c), 0, 0, 0); err != nil && !errors.Is(err, unix.EPERM) {
			t.Fatal(err)
		}
		caps[0].Inheritable = 0
		caps[0].Effective &^= 1 << c
		caps[0].Permitted &^= 1 << c
		if err := unix.Capset(&head, &caps[0]); err != nil {
			t.Fatal(err)
		}
	}
	p := Policy{Profile: Database, User: &User{UID: testUID, GID: testUID}}
	drop(unix.CAP_SYS_RESOURCE)
	drop(unix.CAP_SETPCAP)
	if out, err := p.Command(t.Context(), "/bin/true").CombinedOutput(); err != nil {
		t.Errorf("without CAP_SETPCAP: %v: %s", err, out)
	}
	if out, err := (Policy{Profile: "other"}).Command(t.Context(), "/bin/true").CombinedOutput(); err == nil {
		t.Errorf("a profile that does not exist: %s", out)
	}
	out, err := p.Command(t.Context(), "/no/such/program").CombinedOutput()
	var exit *exec.ExitError
	if !errors.As(err, &exit) || exit.ExitCode() != FailedExit || !strings.Contains(string(out), "execute /no/such/program: no such file") {
		t.Errorf("a program that does not exist: %v: %s", err, out)
	}
}

func TestObserve(t *testing.T) {
	none, err := Observe(os.Getpid(), nil)
	if err != nil || none.Level != None {
		t.Errorf("this process: %+v, %v", none, err)
	}
	claimed, err := Observe(os.Getpid(), &State{Level: Full, Layers: []string{"umask", "seccomp", "no new privileges"}})
	if err != nil || claimed.Level != Partial || len(claimed.Missing) != 2 {
		t.Errorf("this process, said to be confined: %+v, %v", claimed, err)
	}
	if _, err := Observe(1<<22+1, nil); err == nil {
		t.Error("no error for a process that does not exist")
	}
}
