package host

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"pgha/internal/base/fsx"
)

// DropInPath is the file that keeps the distribution's PostgreSQL packages from
// making a cluster of their own. It stays, for the next major version's sake.
const DropInPath = "/etc/postgresql-common/createcluster.d/pgha.conf"

const dropIn = `# Written by pgha: the clusters on this host are pgha's.
create_main_cluster = false
`

// InstallPackages installs packages with apt-get, without asking, and copies
// its output to out. No package makes a PostgreSQL cluster, and no service of
// PostgreSQL, Patroni, HAProxy or etcd is started by it. An error carries the
// last lines of apt-get's output. It needs root and fails on distributions
// without apt-get. When ctx ends, apt-get is asked to end. Optional packages that keep the others
// from being installed are left out.
func InstallPackages(ctx context.Context, pkgs []Package, out io.Writer) error {
	if len(pkgs) == 0 {
		return nil
	}
	i := installer{dropIn: DropInPath, policy: policyGuard{path: policyPath}}
	if !IsRoot() {
		return fmt.Errorf("install %s: not root: run the command with sudo", names(pkgs))
	}
	return i.install(ctx, pkgs, out)
}

// RemoveDropIn takes away the file at DropInPath, so that the distribution's
// packages make clusters again. A file that is not there is no error.
func RemoveDropIn() error {
	if err := os.Remove(DropInPath); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove PostgreSQL package settings: %w", err)
	}
	return nil
}

func names(pkgs []Package) string {
	var list []string
	for _, p := range pkgs {
		list = append(list, p.Name)
	}
	return strings.Join(list, " ")
}

type installer struct {
	dropIn string
	policy policyGuard
}

func (i installer) install(ctx context.Context, pkgs []Package, out io.Writer, options ...string) (err error) {
	apt, err := exec.LookPath("apt-get")
	if err != nil {
		_, _, pretty, _ := OSRelease()
		return fmt.Errorf("cannot install packages on %q, which has no apt-get: install %s yourself, then run the command again",
			pretty, names(pkgs))
	}
	if _, old := os.Stat(i.dropIn); errors.Is(old, fs.ErrNotExist) {
		defer func() {
			if err != nil { // others may install PostgreSQL later, and want a cluster
				_ = os.Remove(i.dropIn)
			}
		}()
	}
	if err := os.MkdirAll(filepath.Dir(i.dropIn), 0o755); err != nil {
		return fmt.Errorf("write PostgreSQL package settings: %w", err)
	}
	if err := fsx.WriteFile(i.dropIn, []byte(dropIn), 0o644, fsx.KeepOwner, fsx.KeepOwner); err != nil {
		return fmt.Errorf("write PostgreSQL package settings: %w", err)
	}
	if err := i.policy.install(); err != nil {
		return fmt.Errorf("keep services from starting: %w", err)
	}
	defer func() {
		if rerr := i.policy.restore(); rerr != nil {
			err = errors.Join(err, fmt.Errorf("let services start again: %w", rerr))
		}
	}()
	holds, err := onHold(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, holdAgain(context.WithoutCancel(ctx), holds, out)) }()
	needed := slices.DeleteFunc(slices.Clone(pkgs), func(p Package) bool { return p.Optional })
	var patience []string
	if len(needed) == 0 { // a host without a way to a mirror can do without them at once
		patience = []string{"-o", "Acquire::Retries=0", "-o", "Acquire::http::Timeout=5", "-o", "Acquire::https::Timeout=5"}
	}
	// A fresh host may have no list of packages yet, or an old one. Where the
	// update fails, the list that is there may still do.
	updateErr := runApt(ctx, apt, out, "update", patience...)
	pkgs, needed = limitPostgres(ctx, pkgs), limitPostgres(ctx, needed)
	added, err := addFormer(ctx, strings.Fields(names(pkgs)), out)
	if err != nil {
		return err
	}
	if added {
		updateErr = runApt(ctx, apt, out, "update")
	}
	given := append([]string{"--yes", "--no-install-recommends", allowHeld, "-o", "Dpkg::Options::=--force-confdef", "-o", "Dpkg::Options::=--force-confold"}, append(patience, options...)...)
	install := func(pkgs []Package) error {
		args := append(append(slices.Clone(given), "--"), strings.Fields(names(pkgs))...)
		err := runApt(ctx, apt, out, "install", args...)
		if err != nil && strings.Contains(err.Error(), "dpkg --configure -a") { // an installation was interrupted
			if err = finishInterrupted(ctx, apt, out, given); err == nil {
				err = runApt(ctx, apt, out, "install", args...)
			}
		}
		return err
	}
	err = install(pkgs)
	if err != nil && len(needed) < len(pkgs) { // an image may have all that is needed, and no way to a mirror
		if err = nil; len(needed) > 0 {
			err = install(needed)
		}
	}
	if err != nil {
		err = errors.Join(err, updateErr)
		if noMirrorRE.MatchString(err.Error()) {
			return fmt.Errorf("install %s: no mirror answers: this host needs a way out (a NAT gateway, or a proxy in apt's settings), a mirror that it reaches, or an image that has these packages: %w", names(pkgs), err)
		}
		return fmt.Errorf("install %s: %w", names(pkgs), err)
	}
	return nil
}

// allowHeld has apt-get change packages that somebody has put on hold, if they are asked for.
// It forgets that they were.
const allowHeld = "--allow-change-held-packages"

func onHold(ctx context.Context) ([]string, error) {
	list, err := exec.CommandContext(ctx, "apt-mark", "showhold").Output()
	if err != nil {
		return nil, fmt.Errorf("ask apt which packages are on hold: %w", err)
	}
	return strings.Fields(string(list)), nil
}

func holdAgain(ctx context.Context, names []string, out io.Writer) error {
	if len(names) == 0 {
		return nil
	}
	return run(exec.CommandContext(ctx, "apt-mark", append([]string{"hold", "--"}, names...)...), out, "apt-mark hold "+strings.Join(names, " "))
}

// finishInterrupted has dpkg go on where it was cut off. What it was unpacking then is torn,
// and has to be unpacked again before anything else.
func finishInterrupted(ctx context.Context, apt string, out io.Writer, options []string) error {
	configure := func() error {
		return run(exec.CommandContext(ctx, "dpkg", "--force-confdef", "--force-confold", "--configure", "-a"), out, "dpkg --configure")
	}
	err := configure()
	if err == nil {
		return nil
	}
	list, lerr := exec.CommandContext(ctx, "dpkg-query", "--show", "--showformat", "${db:Status-Abbrev} ${binary:Package}\n").Output()
	if lerr != nil {
		return errors.Join(err, fmt.Errorf("look for packages that are torn: %w", lerr))
	}
	torn := tornRE.FindAllSubmatch(list, -1)
	if len(torn) == 0 {
		return err
	}
	args := append(slices.Clone(options), "--fix-broken", "--reinstall", "--")
	for _, m := range torn {
		args = append(args, string(m[1]))
	}
	if err := runApt(ctx, apt, out, "install", args...); err != nil {
		return err
	}
	return configure()
}

// tornRE finds the packages that dpkg wants installed again.
var tornRE = regexp.MustCompile(`(?m)^..R (\S+)$`)

// noMirrorRE is how apt-get says that it has got nowhere.
var noMirrorRE = regexp.MustCompile(`Temporary failure resolving|Could not resolve|Could not connect|Cannot initiate the connection|Connection timed out|Network is unreachable`)

func runApt(ctx context.Context, apt string, out io.Writer, verb string, args ...string) error {
	// On a fresh host the distribution's own upgrades often hold the lock.
	args = append([]string{"-q", "-o", fmt.Sprintf("DPkg::Lock::Timeout=%.0f", lockPatience.Seconds()), "-o", "DPkg::Use-Pty=0", verb}, args...)
	for began := time.Now(); ; {
		err := run(exec.CommandContext(ctx, apt, args...), out, "apt-get "+verb)
		// That patience is for dpkg's lock alone, not for those of the lists and of the archive.
		if err == nil || !lockedRE.MatchString(err.Error()) || time.Since(began) > lockPatience {
			return err
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(2 * time.Second):
		}
	}
}

// lockPatience is for how long apt waits for another one, as for upgrades in the background.
const lockPatience = 5 * time.Minute

// lockedRE is how apt-get says that another one is at work.
var lockedRE = regexp.MustCompile(`Could not get lock|Unable to lock directory`)

// run runs a program of the package manager, which asks nobody.
func run(cmd *exec.Cmd, out io.Writer, what string) error {
	const lines = 15
	cmd.Env = append(os.Environ(), "LC_ALL=C.UTF-8", "DEBIAN_FRONTEND=noninteractive", "APT_LISTCHANGES_FRONTEND=none",
		"NEEDRESTART_SUSPEND=1")
	var all bytes.Buffer
	both := io.MultiWriter(out, &all)
	cmd.Stdout, cmd.Stderr = both, both
	// Killed in the middle, dpkg would leave packages half configured.
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = time.Minute
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%s: %w:\n%s", what, err, lastLines(all.String(), lines))
	}
	return nil
}

func lastLines(text string, n int) string {
	lines := strings.Split(strings.TrimRight(text, "\n"), "\n")
	return strings.Join(lines[max(0, len(lines)-n):], "\n")
}
