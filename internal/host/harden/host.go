package harden

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"pgha/internal/base/apt"
	"pgha/internal/base/host"
	"pgha/internal/base/run"
)

// DefaultDir is the directory of the change record.
const DefaultDir = "/var/lib/pgha/harden"

// Host is the machine to check and harden.
type Host struct {
	Root string // "/", or a test directory
	Dir  string // record directory, below Root
	// Run runs a command and returns its stdout; the error holds the end of its stderr.
	Run func(ctx context.Context, args ...string) (string, error)
	// Postgres accesses the database if this host is a data node; otherwise it is nil.
	Postgres Postgres

	container *bool
	sshd      map[string][]string // cached effective settings; reset on each change
	crashHook func(step string)   // lets tests simulate a crash
}

// Local returns the host this process runs on.
func Local() *Host { return &Host{Root: "/", Dir: DefaultDir, Run: runCommand} }

func runCommand(ctx context.Context, args ...string) (string, error) {
	cmd := apt.Command(ctx, args[0], args[1:]...)
	cmd.Env = append(cmd.Env, "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin")
	// Use a separate process group, so that Ctrl-C cannot interrupt apt.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	out, err := run.Capture(cmd)
	if err != nil {
		return out.Stdout, fmt.Errorf("run %s: %w", strings.Join(args, " "), err)
	}
	return out.Stdout, nil
}

// Path returns path prefixed with Root.
func (h *Host) Path(path string) string { return filepath.Join(h.Root, path) }

// ReadFile reads a file of the host. A missing one gives fs.ErrNotExist.
func (h *Host) ReadFile(path string) ([]byte, error) {
	path, err := h.resolveLinks(path)
	if err != nil {
		return nil, err
	}
	return os.ReadFile(h.Path(path))
}

// Exists reports whether path exists. A dangling symlink does not count.
func (h *Host) Exists(path string) bool {
	path, err := h.resolveLinks(path)
	if err != nil {
		return false
	}
	_, err = os.Stat(h.Path(path))
	return err == nil
}

// resolveLinks follows symlinks in the last element of path, within Root.
func (h *Host) resolveLinks(path string) (string, error) {
	for range 20 {
		target, err := os.Readlink(h.Path(path))
		if err != nil {
			return path, nil // missing, or not a link
		}
		if !filepath.IsAbs(target) {
			target = filepath.Join(filepath.Dir(path), target)
		}
		path = filepath.Clean(target)
	}
	return "", fmt.Errorf("follow %s: too many symbolic links", path)
}

// System returns the host's distribution.
func (h *Host) System() host.System {
	data, _ := h.ReadFile("/etc/os-release") // without the file, the system is unlisted
	return host.ParseSystem(data)
}

// CheckSystem returns an error unless the selected rules are known to fit the host's distribution.
func (h *Host) CheckSystem(o Options) error {
	s := h.System()
	// doctor also recommends this rule on a witness that runs an older release.
	if s.IsSupported() || len(s.SecurityOrigins) > 0 && slices.Equal(o.IDs, []string{securityUpdatesID}) {
		return nil
	}
	return fmt.Errorf("pgha harden knows no rules for %s: it needs %s", s.ShortName(), host.SupportedSystems())
}

// IsContainer reports whether the host is a container, which does not control kernel-wide settings.
func (h *Host) IsContainer() bool {
	if h.container == nil {
		// Outside a container, the command prints "none" and exits non-zero.
		out, _ := h.Run(context.Background(), "systemd-detect-virt", "--container")
		kind := strings.TrimSpace(out)
		inContainer := kind != "" && kind != "none"
		h.container = &inContainer
	}
	return *h.container
}

// SkipInContainer is a Rule.SkipReason for kernel-wide settings.
func SkipInContainer(h *Host) string {
	if h.IsContainer() {
		return "in a container: controlled by the host"
	}
	return ""
}

// IsInstalled reports whether a package is installed.
func (h *Host) IsInstalled(ctx context.Context, name string) (bool, error) {
	state, err := h.packageState(ctx, name)
	return state == "installed", err
}

// packageState returns the state that dpkg has for a package, "" for none.
func (h *Host) packageState(ctx context.Context, name string) (string, error) {
	out, err := h.Run(ctx, "dpkg-query", "--show", "--showformat=${db:Status-Status}\n", name)
	// dpkg-query exits with 1 for an unknown package.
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
	Password string // hash from shadow; locked if it starts with "!" or "*"
}

// HasLoginShell reports whether the account's shell permits logins.
func (a Account) HasLoginShell() bool {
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

func (h *Host) lookupIDs(owner, group string) (uid, gid int, err error) {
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

func (h *Host) invalidateCache() { h.sshd = nil }

func (h *Host) crashPoint(name string) {
	if h.crashHook != nil {
		h.crashHook(name)
	}
}
