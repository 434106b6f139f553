package programs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"pgha/internal/base/host"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/node/install"
	"pgha/systemd"
)

// What the daemon does to the host beyond its own directories, which its unit's
// sandbox keeps it from, it has done by its own program outside of it.

// Host tasks, as HostTask takes them.
const (
	// hostUnit writes the unit files of this version, and what goes with them.
	hostUnit = "unit"
	// hostPackages upgrades the packages that are named.
	hostPackages = "packages"
	// hostInstall installs the packages that are named, and hostRemove removes them.
	hostInstall, hostRemove = "install", "remove"
	// hostPooler installs PgBouncer and makes its user.
	hostPooler = "pooler"
	// hostBackups installs pgBackRest.
	hostBackups = "backups"
	// hostWanted has apt keep the packages that are named.
	hostWanted = "wanted"
)

const hostUnitTimeout = time.Minute

// HostTask does one of the things that the daemon's sandbox does not allow, and
// copies to out what programs print. It is for the daemon alone.
func HostTask(ctx context.Context, p config.Paths, task string, args []string, out io.Writer) error {
	switch {
	case task == hostUnit && len(args) == 1:
		cfg, err := config.Load(p.Config())
		if err != nil {
			return err
		}
		u := install.BuildUnit(p, cfg, args[0])
		if err := keepWritable(&u, systemd.UnitPath); err != nil {
			return err
		}
		if err := systemd.Install(ctx, u); err != nil {
			return err
		}
		return systemd.InstallFirewall(ctx, args[0], p.FirewallBoot())
	case task == hostPackages && len(args) > 0:
		return host.UpgradePackages(ctx, args, out)
	case task == hostInstall && len(args) > 0:
		var packages []host.Package
		for _, name := range args {
			packages = append(packages, host.Package{Name: name})
		}
		return host.InstallPackages(ctx, packages, out)
	case task == hostRemove && len(args) > 0:
		return host.RemovePackages(ctx, args, out)
	case task == hostWanted && len(args) > 0:
		return host.MarkManual(ctx, args, out)
	case task == hostPooler && len(args) == 0:
		return installPooler(ctx, p, out)
	case task == hostBackups && len(args) == 0:
		return InstallBackupsHere(ctx, p, out)
	}
	return fmt.Errorf("there is no task %q with %d arguments", task, len(args))
}

// onHost runs a host task: outside of the unit's sandbox, or in this process if
// there is none.
func (ps *Programs) onHost(ctx context.Context, task string, args ...string) error {
	if ps.host.Foreground {
		return HostTask(ctx, ps.n.Paths, task, args, io.Discard)
	}
	return outside(ctx, ps.n.Paths, ps.host.Installed, task, args...)
}

// outside runs a host task of the installed program outside of the unit's sandbox.
func outside(ctx context.Context, p config.Paths, installed, task string, args ...string) error {
	name := "pgha-host-" + task
	argv := append([]string{installed, "host-task", task}, args...)
	return systemd.RunOutside(ctx, name+".service", "pgha at work on this host: "+task, filepath.Join(p.Run, name+".out"), argv...)
}

// keepWritable lets a unit write to what the one in the file at path may. Paths are
// only added: the links to table spaces are gone while a replica is copied anew, and
// the copy needs the same places. They go with the unit's file, at a reset.
func keepWritable(u *systemd.Unit, path string) error {
	dirs, err := systemd.Writable(path)
	if err != nil {
		return err
	}
	for _, d := range dirs {
		if !slices.Contains(u.Writable, d) {
			u.Writable = append(u.Writable, d)
		}
	}
	return nil
}

// RenewUnit has the unit files of this version written where they are others, on a
// witness too. They count from the next start of the unit.
func RenewUnit(ctx context.Context, n *node.Node, installed string) error {
	old, err := os.ReadFile(systemd.UnitPath)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // somebody keeps it elsewhere
	}
	if err != nil {
		return fmt.Errorf("read unit file: %w", err)
	}
	u := install.BuildUnit(n.Paths, n.Config, installed)
	if err := keepWritable(&u, systemd.UnitPath); err != nil {
		return err
	}
	text, err := systemd.UnitText(u)
	if err != nil || string(text) == string(old) && systemd.NeedrestartKept() {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, hostUnitTimeout)
	defer cancel()
	if err := outside(ctx, n.Paths, installed, hostUnit, installed); err != nil {
		return fmt.Errorf("renew %s: %w", systemd.UnitName, err)
	}
	return nil
}
