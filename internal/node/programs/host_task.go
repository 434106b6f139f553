package programs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/base/apt"
	"pgha/internal/host/floatip"
	"pgha/internal/host/ufw"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/node/install"
	"pgha/systemd"
)

// The systemd sandbox confines the daemon to its own directories. For other changes to the host, the daemon runs its own binary
// outside the sandbox.

// Task names for RunHostTask.
const (
	// hostWriteUnit writes this version's unit files and related files.
	hostWriteUnit = "unit"
	// hostUpgrade upgrades the named packages.
	hostUpgrade = "packages"
	// hostInstall and hostRemove install and remove the named packages.
	hostInstall, hostRemove = "install", "remove"
	// hostInstallExtension installs one package, unless that would replace files of the server, even on a replica.
	hostInstallExtension = "extension"
	// hostInstallPooler installs PgBouncer and creates its user.
	hostInstallPooler     = "pooler"
	hostInstallPgBackRest = "backups"
	// hostMarkManual protects the named packages from apt autoremove.
	hostMarkManual = "wanted"
	// hostPacketSocket passes the daemon a socket for announcing the floating address.
	hostPacketSocket = "packet-socket"
	// hostRawSocket passes the daemon a socket for resetting old connections to the floating address. Its argument is the node's address.
	hostRawSocket = "raw-socket"
	// hostPoolerSocket lets PgBouncer accept the clients of the bypass. Its argument is PgBouncer's process ID.
	hostPoolerSocket = "pooler-socket"
)

const hostUnitTimeout = time.Minute

// RunHostTask runs a task that the daemon's sandbox forbids and copies command output to out. It is meant only for the daemon.
func RunHostTask(ctx context.Context, p config.Paths, task string, args []string, out io.Writer) error {
	switch {
	case task == hostWriteUnit && len(args) == 1:
		cfg, err := config.Load(p.Config())
		if err != nil {
			return err
		}
		u := install.BuildUnit(p, cfg, args[0])
		if err := preserveWritablePaths(&u, systemd.UnitPath); err != nil {
			return err
		}
		if err := systemd.Install(ctx, u); err != nil {
			return err
		}
		return systemd.InstallFirewall(ctx, args[0], p.FirewallBoot())
	case task == hostPacketSocket && len(args) == 0:
		return floatip.SendSocket(packetSocketPath(p))
	case task == hostRawSocket && len(args) == 1:
		own, err := netip.ParseAddr(args[0])
		if err != nil {
			return err
		}
		return floatip.SendRawSocket(rawSocketPath(p), own.Is6())
	case task == hostPoolerSocket && len(args) == 1:
		return makePoolerTransparent(args[0])
	case task == hostUFW && len(args) == 0:
		return ufw.Host.AddRule(ctx)
	case task == hostSecurityUpdates && len(args) == 0:
		return runSecurityUpdates(ctx, p, false, out)
	case task == hostOtherUpdates && len(args) == 0:
		return runSecurityUpdates(ctx, p, true, out)
	case task == hostUpgrade && len(args) > 0:
		return apt.UpgradePackages(ctx, args, primaryMajor(p), out)
	case task == hostInstall && len(args) > 0:
		var packages []apt.Package
		for _, name := range args {
			packages = append(packages, apt.Package{Name: name})
		}
		return apt.InstallChecked(ctx, packages, nil, out, func() error { return apt.CheckSparesPrimary(ctx, primaryMajor(p), args) })
	case task == hostInstallExtension && len(args) == 1:
		cfg, err := config.Load(p.Config())
		if err != nil {
			return err
		}
		return apt.InstallChecked(ctx, []apt.Package{{Name: args[0]}}, nil, out,
			func() error { return apt.CheckSparesPrimary(ctx, cfg.PGMajor(), args) })
	case task == hostRemove && len(args) > 0:
		return apt.RemovePackages(ctx, args, out)
	case task == hostMarkManual && len(args) > 0:
		return apt.MarkManual(ctx, args, out)
	case task == hostInstallPooler && len(args) == 0:
		return installPooler(ctx, p, out)
	case task == hostInstallPgBackRest && len(args) == 0:
		return EnsurePgBackRest(ctx, p, out)
	}
	return fmt.Errorf("there is no task %q with %d arguments", task, len(args))
}

// primaryMajor returns the major version of the PostgreSQL that runs on this host as a primary, or 0.
func primaryMajor(p config.Paths) int {
	cfg, err := config.Load(p.Config())
	if err != nil || cfg.Postgres.DataDir == "" {
		return 0
	}
	has := func(name string) bool {
		_, err := os.Stat(filepath.Join(cfg.Postgres.DataDir, name))
		return err == nil
	}
	if has("postmaster.pid") && !has("standby.signal") {
		return cfg.PGMajor()
	}
	return 0
}

func packetSocketPath(p config.Paths) string { return filepath.Join(p.Run, "floating.sock") }

// OpenPacketSocket returns a socket for announcing the floating address.
func (m *Manager) OpenPacketSocket(ctx context.Context) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, hostUnitTimeout)
	defer cancel()
	return floatip.OpenSocket(packetSocketPath(m.n.Paths), func() error { return m.runOnHost(ctx, hostPacketSocket) })
}

func rawSocketPath(p config.Paths) string { return filepath.Join(p.Run, "floating-raw.sock") }

// OpenRawSocket returns a socket for resetting old connections to the floating address.
func (m *Manager) OpenRawSocket(ctx context.Context) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, hostUnitTimeout)
	defer cancel()
	own := m.n.Config.Address.String()
	return floatip.OpenSocket(rawSocketPath(m.n.Paths), func() error { return m.runOnHost(ctx, hostRawSocket, own) })
}

// awaitTurn waits until no other run of the task is in progress. Such runs would share a unit name and an output file.
func (m *Manager) awaitTurn(ctx context.Context, task string) (endTurn func(), err error) {
	stored, _ := m.hostTaskTurns.LoadOrStore(task, make(chan struct{}, 1))
	turn := stored.(chan struct{})
	select {
	case turn <- struct{}{}:
		return func() { <-turn }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// runOnHost runs a host task outside the sandbox, or in this process if there is no sandbox.
func (m *Manager) runOnHost(ctx context.Context, task string, args ...string) error {
	endTurn, err := m.awaitTurn(ctx, task)
	if err != nil {
		return err
	}
	defer endTurn()
	if m.deps.Foreground {
		return RunHostTask(ctx, m.n.Paths, task, args, io.Discard)
	}
	return runOutsideSandbox(ctx, m.n.Paths, m.deps.BinaryPath, task, args...)
}

func runOutsideSandbox(ctx context.Context, p config.Paths, binary, task string, args ...string) error {
	name := "pgha-host-" + task
	argv := append([]string{binary, "host-task", task}, args...)
	return withHostTaskReason(p, task, func() error {
		return systemd.RunOutside(ctx, name+".service", "pgha at work on this host: "+task, filepath.Join(p.Run, name+".out"), argv...)
	})
}

// preserveWritablePaths adds the writable paths of the unit file at path to u. Paths are never dropped: tablespace links are
// missing while a replica is recloned, but the clone needs the same locations. A reset removes the paths with the unit file.
func preserveWritablePaths(u *systemd.Unit, path string) error {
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

// UpdateUnit rewrites the unit files if they are damaged or differ from this version's, also on a witness. They take effect at the
// unit's next start.
func UpdateUnit(ctx context.Context, n *node.Node, binary string) error {
	if _, err := os.Lstat(systemd.UnitPath); errors.Is(err, fs.ErrNotExist) {
		return nil // the unit is maintained elsewhere
	}
	u := install.BuildUnit(n.Paths, n.Config, binary)
	damage := slices.Concat(systemd.DamagedUnits(), systemd.DamagedSettings(u.Witness))
	if len(damage) == 0 {
		if current, err := isUnitCurrent(u); err != nil || current {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, hostUnitTimeout)
	defer cancel()
	if err := runOutsideSandbox(ctx, n.Paths, binary, hostWriteUnit, binary); err != nil {
		return fmt.Errorf("renew %s: %w", systemd.UnitName, err)
	}
	if len(damage) > 0 {
		n.Event(api.EventConfig, n.Config.Name, api.ActorPgha, "%s: repaired", strings.Join(damage, "; "))
	}
	return nil
}

func isUnitCurrent(u systemd.Unit) (bool, error) {
	old, err := os.ReadFile(systemd.UnitPath)
	if err != nil {
		return false, fmt.Errorf("read unit file: %w", err)
	}
	if err := preserveWritablePaths(&u, systemd.UnitPath); err != nil {
		return false, err
	}
	text, err := systemd.UnitText(u)
	return string(text) == string(old), err
}
