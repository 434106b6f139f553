package harden

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
)

// DefaultDir is where the record of what was changed is kept, on the host.
const DefaultDir = "/var/lib/pgha/harden"

// Host is the host that is looked at and changed.
type Host struct {
	Root string // "/", or the tree of a test
	Dir  string // of the record, below Root
	// Run runs a command and returns its stdout; the error holds the end of its stderr.
	Run func(ctx context.Context, args ...string) (string, error)
	// Postgres is the database of the cluster's node that this host is; nil: it is none.
	Postgres Postgres

	container *bool
	sshd      map[string][]string // effective settings, nil when not read since the last change
	crash     func(step string)   // tests stop the world here
}

// Local returns the host this process runs on.
func Local() *Host { return &Host{Root: "/", Dir: DefaultDir, Run: runCommand} }

func runCommand(ctx context.Context, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Env = append(os.Environ(), "LC_ALL=C.UTF-8", "DEBIAN_FRONTEND=noninteractive", "NEEDRESTART_SUSPEND=1",
		"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin")
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	// An interrupt from the terminal is ours: apt must not be cut off in the middle.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := cmd.Run(); err != nil {
		if text := strings.TrimSpace(stderr.String()); text != "" {
			lines := strings.Split(text, "\n")
			return stdout.String(), fmt.Errorf("run %s: %w: %s", strings.Join(args, " "), err, strings.Join(lines[max(0, len(lines)-3):], "; "))
		}
		return stdout.String(), fmt.Errorf("run %s: %w", strings.Join(args, " "), err)
	}
	return stdout.String(), nil
}

// Path returns where a path of the host is for this process.
func (h *Host) Path(path string) string { return filepath.Join(h.Root, path) }

// ReadFile reads a file of the host. A missing one gives fs.ErrNotExist.
func (h *Host) ReadFile(path string) ([]byte, error) {
	path, err := h.resolve(path)
	if err != nil {
		return nil, err
	}
	return os.ReadFile(h.Path(path))
}

// Exists says whether there is something at path; a symbolic link to nothing is nothing.
func (h *Host) Exists(path string) bool {
	path, err := h.resolve(path)
	if err != nil {
		return false
	}
	_, err = os.Stat(h.Path(path))
	return err == nil
}

// resolve follows symbolic links at the end of path inside the host's tree.
func (h *Host) resolve(path string) (string, error) {
	for range 20 {
		target, err := os.Readlink(h.Path(path))
		if err != nil {
			return path, nil // no link, or nothing
		}
		if !filepath.IsAbs(target) {
			target = filepath.Join(filepath.Dir(path), target)
		}
		path = filepath.Clean(target)
	}
	return "", fmt.Errorf("follow %s: too many symbolic links", path)
}

// Debian returns the major version of Debian, 0 when it is another system.
func (h *Host) Debian() int {
	data, err := h.ReadFile("/etc/os-release")
	if err != nil {
		return 0
	}
	values := map[string]string{}
	for line := range strings.Lines(string(data)) {
		if key, value, ok := strings.Cut(strings.TrimSpace(line), "="); ok {
			values[key] = strings.Trim(value, `"'`)
		}
	}
	version, err := strconv.Atoi(values["VERSION_ID"])
	if err != nil || values["ID"] != "debian" {
		return 0
	}
	return version
}

// Container says whether the host shares its kernel with another one, so that
// settings of the kernel as a whole are not its own.
func (h *Host) Container() bool {
	if h.container == nil {
		// It exits non-zero when it finds none, and prints "none".
		out, _ := h.Run(context.Background(), "systemd-detect-virt", "--container")
		kind := strings.TrimSpace(out)
		is := kind != "" && kind != "none"
		h.container = &is
	}
	return *h.container
}

// NoContainer is a Needs for what belongs to the kernel as a whole.
func NoContainer(h *Host) string {
	if h.Container() {
		return "in a container: its host decides"
	}
	return ""
}

// Installed says whether a package is installed.
func (h *Host) Installed(ctx context.Context, name string) (bool, error) {
	state, err := h.packageState(ctx, name)
	return state == "installed", err
}

// packageState returns the state that dpkg has for a package, "" for none.
func (h *Host) packageState(ctx context.Context, name string) (string, error) {
	out, err := h.Run(ctx, "dpkg-query", "--show", "--showformat=${db:Status-Status}\n", name)
	// It exits with 1 for a package that it does not know.
	if exit := (*exec.ExitError)(nil); errors.As(err, &exit) && exit.ExitCode() == 1 {
		return "", nil
	}
	if err != nil {
		return "", fmt.Errorf("look up package %s: %w", name, err)
	}
	first, _, _ := strings.Cut(out, "\n")
	return strings.TrimSpace(first), nil
}

// Account is a line of passwd.
type Account struct {
	Name     string
	UID, GID int
	Home     string
	Shell    string
	Password string // the hash from shadow; "!" and "*" lead one that opens nothing
}

// Login says whether the account has a shell.
func (a Account) Login() bool {
	base := filepath.Base(a.Shell)
	return a.Shell != "" && base != "nologin" && base != "false" && base != "sync"
}

// Accounts returns the local accounts, in the order of passwd.
func (h *Host) Accounts() ([]Account, error) {
	hashes := map[string]string{}
	shadow, err := h.ReadFile("/etc/shadow")
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read shadow: %w", err)
	}
	for line := range strings.Lines(string(shadow)) {
		if f := strings.Split(strings.TrimSpace(line), ":"); len(f) > 1 {
			hashes[f[0]] = f[1]
		}
	}
	data, err := h.ReadFile("/etc/passwd")
	if err != nil {
		return nil, fmt.Errorf("read passwd: %w", err)
	}
	var all []Account
	for line := range strings.Lines(string(data)) {
		f := strings.Split(strings.TrimSpace(line), ":")
		if len(f) < 7 {
			continue
		}
		uid, err1 := strconv.Atoi(f[2])
		gid, err2 := strconv.Atoi(f[3])
		if err1 != nil || err2 != nil {
			continue
		}
		all = append(all, Account{Name: f[0], UID: uid, GID: gid, Home: f[5], Shell: f[6], Password: hashes[f[0]]})
	}
	return all, nil
}

// Group returns the id and the members of a local group; ok is false for none.
func (h *Host) Group(name string) (gid int, members []string, ok bool) {
	data, err := h.ReadFile("/etc/group")
	if err != nil {
		return 0, nil, false
	}
	for line := range strings.Lines(string(data)) {
		f := strings.Split(strings.TrimSpace(line), ":")
		if len(f) < 4 || f[0] != name {
			continue
		}
		gid, err := strconv.Atoi(f[2])
		if err != nil {
			return 0, nil, false
		}
		return gid, strings.FieldsFunc(f[3], func(r rune) bool { return r == ',' }), true
	}
	return 0, nil, false
}

func (h *Host) ids(owner, group string) (uid, gid int, err error) {
	uid, gid = -1, -1
	if owner != "" {
		accounts, err := h.Accounts()
		if err != nil {
			return 0, 0, err
		}
		for _, a := range accounts {
			if a.Name == owner {
				uid = a.UID
			}
		}
		if uid < 0 {
			return 0, 0, fmt.Errorf("no account %s", owner)
		}
	}
	if group != "" {
		var ok bool
		if gid, _, ok = h.Group(group); !ok {
			return 0, 0, fmt.Errorf("no group %s", group)
		}
	}
	return uid, gid, nil
}

// changed forgets what was read of the host.
func (h *Host) changed() { h.sshd = nil }

func (h *Host) step(name string) {
	if h.crash != nil {
		h.crash(name)
	}
}
