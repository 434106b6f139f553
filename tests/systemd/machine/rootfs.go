package machine

import (
	"cmp"
	"context"
	"crypto/sha256"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"pgha/internal/base/apt"
	"pgha/tests/cache"
)

// SuiteEnv names the environment variable that chooses the Debian or Ubuntu release that
// the machines run; Debian 12, if it is not set.
const SuiteEnv = "PGHA_SUITE"

// Suite is the code name of the release that the machines run.
func Suite() string { return cmp.Or(os.Getenv(SuiteEnv), "bookworm") }

// PostgresMajor returns the PostgreSQL major version of that release.
func PostgresMajor() string {
	return map[string]string{"bookworm": "15", "trixie": "17", "noble": "16", "resolute": "18"}[Suite()]
}

// Packages can be installed with apt-get although machines cannot reach a mirror. Other Debian packages are unavailable.
var Packages = []string{
	"postgresql", "patroni", "python3-etcd", "python3-idna", "haproxy", "pgbackrest",
	"nftables",
}

// basePackages are installed in every machine, in addition to sudo and cloud-init, as in a small Debian cloud image.
var basePackages = []string{"systemd", "systemd-sysv", "dbus", "iproute2", "ca-certificates", "procps", "openssh-server", "python3"}

// ExtraPackages can also be installed with apt-get: a firewall, and packages that security audits require.
var ExtraPackages = []string{
	"ufw", "cron", "apparmor",
	"auditd", "libpam-pwquality", "apparmor-utils", "aide", "aide-common", "unattended-upgrades", "needrestart", "libpam-tmpdir", "debsums",
}

//go:embed build.sh
var buildScript string

// Root returns the directory of the cached root file system, which must not be modified. If it is missing, Root builds it, which
// takes a minute or two. extra lists packages or apt patterns to make installable in addition to Packages. Errors include the
// tail of the debootstrap or apt output.
func Root(ctx context.Context, extra ...string) (string, error) {
	return suiteRoot(ctx, Suite(), extra...)
}

func suiteRoot(ctx context.Context, suite string, extra ...string) (string, error) {
	install, download := strings.Join(basePackages, ","), strings.Join(slices.Concat(Packages, extra), ",")
	if suite != "bookworm" {
		download += "," + apt.LegacyZonesPackage
	}
	key := sha256.Sum256([]byte(strings.Join([]string{suite, runtime.GOARCH, install, download, buildScript}, "\n")))
	root := filepath.Join(cache.Dir(), fmt.Sprintf("%s-%x", suite, key[:6]))
	if err := os.MkdirAll(cache.Dir(), 0o755); err != nil {
		return "", fmt.Errorf("make root file system cache: %w", err)
	}
	// Tests of several packages may find it missing at the same time.
	lockFile, err := lock(root + ".lock")
	if err != nil {
		return "", err
	}
	defer lockFile.Close()
	if cache.IsFresh(root) {
		return root, nil
	}
	if err := os.RemoveAll(root); err != nil {
		return "", fmt.Errorf("remove old root file system: %w", err)
	}
	if err := build(ctx, root, suite, install, download, lockFile); err != nil {
		return "", fmt.Errorf("build root file system: %w", err)
	}
	return root, nil
}

// build creates the root in a temporary directory and renames it, so that a partial root is never used.
func build(ctx context.Context, root, suite, install, download string, lockFile *os.File) error {
	tmp := root + ".tmp"
	if err := os.RemoveAll(tmp); err != nil {
		return fmt.Errorf("remove half-built root: %w", err)
	}
	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", cache.MirrorFunctions+buildScript, "build.sh",
		tmp, suite, install, download)
	// A private mount namespace cleans up debootstrap's mounts on exit.
	cmd.SysProcAttr = &syscall.SysProcAttr{Unshareflags: unix.CLONE_NEWNS, Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	// A build that outlives a killed test keeps the lock, which protects its directory.
	cmd.ExtraFiles = []*os.File{lockFile}
	out, err := cmd.CombinedOutput()
	if err != nil {
		return errors.Join(fmt.Errorf("%w\n%s", err, tail(out)), os.RemoveAll(tmp))
	}
	if err := os.Rename(tmp, root); err != nil {
		return fmt.Errorf("put root in place: %w", err)
	}
	return nil
}

// lock waits for the exclusive lock on the file, which is held while it or an
// inherited copy is open.
func lock(file string) (*os.File, error) {
	f, err := os.OpenFile(file, os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		return nil, fmt.Errorf("open lock: %w", err)
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX); err != nil {
		return nil, errors.Join(fmt.Errorf("lock %s: %w", file, err), f.Close())
	}
	return f, nil
}

// tail returns the end of a program's output, enough to see why it failed.
func tail(out []byte) string {
	const limit = 4096
	if len(out) > limit {
		out = out[len(out)-limit:]
	}
	return strings.TrimSpace(string(out))
}
