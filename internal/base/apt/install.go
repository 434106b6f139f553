package apt

import (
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
	"strconv"
	"strings"

	"pgha/internal/base/fsx"
	"pgha/internal/base/host"
	"pgha/internal/base/run"
)

// DropInPath is the file that prevents the distribution's PostgreSQL packages from creating a cluster. It stays in place for
// later major versions.
const DropInPath = "/etc/postgresql-common/createcluster.d/pgha.conf"

const dropIn = `# Written by pgha: the clusters on this host are pgha's.
create_main_cluster = false
`

// InstallPackages installs packages non-interactively and copies apt-get's output to out. It creates no PostgreSQL cluster and
// starts no PostgreSQL, Patroni, HAProxy or etcd service. Optional packages are skipped if they make the installation fail.
//
// It needs root and apt-get. An error quotes the cause. Canceling ctx sends SIGTERM to apt-get.
func InstallPackages(ctx context.Context, pkgs []Package, out io.Writer) error {
	return InstallChecked(ctx, pkgs, nil, out, nil)
}

// InstallChecked is like [InstallPackages], but adds pgdg to apt's sources if they lack the PostgreSQL server in pkgs. It calls check
// when apt's lists are current, and installs nothing if check fails. Both may be nil.
func InstallChecked(ctx context.Context, pkgs []Package, pgdg *PGDG, out io.Writer, check func() error) error {
	if len(pkgs) == 0 {
		return nil
	}
	return installer{dropIn: DropInPath, policy: policyGuard{path: policyPath}, pgdg: pgdg, check: check}.installAsRoot(ctx, pkgs, out)
}

// Reinstall is like [InstallPackages] for a package whose program is missing, which dpkg may still list as installed.
func Reinstall(ctx context.Context, name string, out io.Writer) error {
	i := installer{dropIn: DropInPath, policy: policyGuard{path: policyPath}}
	return i.installAsRoot(ctx, []Package{{Name: name}}, out, "--reinstall")
}

func (i installer) installAsRoot(ctx context.Context, pkgs []Package, out io.Writer, options ...string) error {
	if !host.IsRoot() {
		return fmt.Errorf("install %s: not root: run the command with sudo", joinNames(pkgs))
	}
	return i.install(ctx, pkgs, out, options...)
}

// RemoveDropIn deletes the file at DropInPath, if any, so that the distribution's packages create clusters again.
func RemoveDropIn() error {
	if err := os.Remove(DropInPath); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove PostgreSQL package settings: %w", err)
	}
	return nil
}

func joinNames(pkgs []Package) string {
	var list []string
	for _, p := range pkgs {
		list = append(list, p.Name)
	}
	return strings.Join(list, " ")
}

type installer struct {
	dropIn string
	policy policyGuard
	pgdg   *PGDG
	check  func() error
}

func (i installer) install(ctx context.Context, pkgs []Package, out io.Writer, options ...string) (err error) {
	if _, err := exec.LookPath("apt-get"); err != nil {
		return fmt.Errorf("cannot install packages on %q, which has no apt-get: install %s yourself, then run the command again",
			host.LocalSystem().Name, joinNames(pkgs))
	}
	if _, statErr := os.Stat(i.dropIn); errors.Is(statErr, fs.ErrNotExist) {
		defer func() {
			if err != nil { // a later installation without pgha should get its cluster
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
		return fmt.Errorf("prevent services from starting: %w", err)
	}
	defer func() {
		if rerr := i.policy.restore(); rerr != nil {
			err = errors.Join(err, fmt.Errorf("allow services to start again: %w", rerr))
		}
	}()
	holds, err := listHolds(ctx)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, restoreHolds(context.WithoutCancel(ctx), holds, out)) }()
	needed := slices.DeleteFunc(slices.Clone(pkgs), func(p Package) bool { return p.Optional })
	var timeoutOptions []string
	if len(needed) == 0 { // all optional: fail fast if no mirror is reachable
		timeoutOptions = []string{"-o", "Acquire::Retries=0", "-o", "Acquire::http::Timeout=5", "-o", "Acquire::https::Timeout=5"}
	}
	updateErr, err := i.updateLists(ctx, pkgs, out, timeoutOptions)
	if err != nil {
		return explainInstallError(pkgs, err, updateErr)
	}
	pkgs, needed = limitPostgres(ctx, pkgs), limitPostgres(ctx, needed)
	installOptions := append([]string{"--yes", "--no-install-recommends", allowHeld, "-o", "Dpkg::Options::=--force-confdef",
		"-o", "Dpkg::Options::=--force-confold"}, append(timeoutOptions, options...)...)
	install := func(pkgs []Package) error {
		args := append(append(slices.Clone(installOptions), "--"), strings.Fields(joinNames(pkgs))...)
		err := aptGet(ctx, out, "install", args...)
		if printed(err, interruptedRE) {
			if err = finishInterrupted(ctx, out, installOptions); err == nil {
				err = aptGet(ctx, out, "install", args...)
			}
		}
		return err
	}
	err = install(pkgs)
	if err != nil && len(needed) < len(pkgs) { // an offline image may already have the required packages
		if err = nil; len(needed) > 0 {
			err = install(needed)
		}
	}
	if err != nil {
		return explainInstallError(pkgs, err, updateErr)
	}
	return nil
}

// updateLists updates apt's lists, which a fresh host may lack, adds the sources that pkgs need, and runs the check. If err is set,
// the sources are as before. updateErr alone is no failure, because the existing lists may suffice.
func (i installer) updateLists(ctx context.Context, pkgs []Package, out io.Writer, options []string) (updateErr, err error) {
	// By default, apt-get only warns about an unreachable mirror.
	options = append([]string{"-o", "APT::Update::Error-Mode=any"}, options...)
	updateErr = aptGet(ctx, out, "update", options...)
	var written fileChanges
	err = addSources(ctx, strings.Fields(joinNames(pkgs)), i.pgdg, &written, out)
	if err == nil && len(written) > 0 {
		updateErr = aptGet(ctx, out, "update", options...)
	}
	if err == nil && i.check != nil {
		err = i.check()
	}
	if err != nil {
		err = errors.Join(fmt.Errorf("%w. Nothing was installed", err), written.undo())
	}
	return updateErr, err
}

// allowHeld lets apt-get change requested packages that are on hold. It also clears their hold.
const allowHeld = "--allow-change-held-packages"

func listHolds(ctx context.Context) ([]string, error) {
	list, err := run.Output(ctx, "apt-mark", "showhold")
	if err != nil {
		return nil, fmt.Errorf("list held apt packages: %w", err)
	}
	return strings.Fields(list), nil
}

func restoreHolds(ctx context.Context, names []string, out io.Writer) error {
	if len(names) == 0 {
		return nil
	}
	return stream(Command(ctx, "apt-mark", append([]string{"hold", "--"}, names...)...), out, "apt-mark hold "+strings.Join(names, " "))
}

// finishInterrupted resumes an interrupted dpkg run. Half-unpacked packages must be reinstalled first.
func finishInterrupted(ctx context.Context, out io.Writer, options []string) error {
	configure := func() error {
		return stream(Command(ctx, "dpkg", "--force-confdef", "--force-confold", "--configure", "-a"), out, "dpkg --configure")
	}
	err := configure()
	if err == nil {
		return nil
	}
	list, lerr := run.Output(ctx, "dpkg-query", "--show", "--showformat", "${db:Status-Abbrev} ${binary:Package}\n")
	if lerr != nil {
		return errors.Join(err, fmt.Errorf("list half-installed packages: %w", lerr))
	}
	broken := needsReinstallRE.FindAllStringSubmatch(list, -1)
	if len(broken) == 0 {
		return err
	}
	args := append(slices.Clone(options), "--fix-broken", "--reinstall", "--")
	for _, m := range broken {
		args = append(args, m[1])
	}
	if err := aptGet(ctx, out, "install", args...); err != nil {
		return err
	}
	return configure()
}

var needsReinstallRE = regexp.MustCompile(`(?m)^..R (\S+)$`)

// limitPostgres replaces the metapackage postgresql if it would install an unsupported version, as PGDG's does after a
// new major release. apt's lists must be current.
func limitPostgres(ctx context.Context, pkgs []Package) []Package {
	i := slices.IndexFunc(pkgs, func(p Package) bool { return p.MaxMajor > 0 })
	if i < 0 {
		return pkgs
	}
	known, _ := Candidates(ctx, pkgs[i].Name) // the installation reports a broken apt
	version, _, _ := strings.Cut(known[pkgs[i].Name].Available, "+")
	if major, err := strconv.Atoi(version); err == nil && major > pkgs[i].MaxMajor {
		pkgs = slices.Clone(pkgs)
		pkgs[i].Name += "-" + strconv.Itoa(pkgs[i].MaxMajor)
	}
	return pkgs
}

// RemovePackages removes packages, keeps their configuration and copies apt-get's output to out. It also deletes the apt sources
// added for PostgreSQL versions that are no longer installed.
func RemovePackages(ctx context.Context, names []string, out io.Writer) error {
	if _, err := exec.LookPath("apt-get"); err != nil {
		return fmt.Errorf("remove %s: this host has no apt-get: remove the packages manually", strings.Join(names, " "))
	}
	if err := aptGet(ctx, out, "remove", append([]string{"--yes", allowHeld, "--"}, names...)...); err != nil {
		return err
	}
	remaining, err := host.PostgresBinDirs()
	if err != nil {
		return err
	}
	return removeSources("/etc/apt", remaining)
}
