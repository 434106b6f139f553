package setup

import (
	"context"
	"io"
	"net/netip"

	"golang.org/x/sys/unix"

	"pgha/internal/base/apt"
	"pgha/internal/base/host"
	"pgha/internal/gate/kernel"
	"pgha/internal/host/ufw"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node/install"
	"pgha/systemd"
)

// system holds the functions that need root, installed programs or a network. Unit tests replace them.
type system struct {
	checkRoot       func() error
	hasSystemd      func() bool
	hasAddress      func(netip.Addr) (bool, error)
	networkOf       func(netip.Addr) (netip.Prefix, error)
	checkAddress    func(config.File) error
	checkDisk       func(config.Paths, config.File) error
	checkPorts      func(config.File) error
	checkNoUserData func(ctx context.Context, role cluster.NodeRole, adopt string) error
	checkSystem     func(context.Context, cluster.NodeRole) error
	planPackages    func(ctx context.Context, major int, pgdg apt.PGDG) (install.PackagePlan, error)
	installPackages func(*install.PackagePlan, context.Context, io.Writer) error
	clockUnsynced   func() bool
	kernelUnfit     func() bool
	installBinary   func(from string) (to string, copied bool, err error)
	choosePostgres  func(major int) (host.PG, error)
	checkPatroni    func(ctx context.Context, major int) error
	disableUnits    func(ctx context.Context, record string, patterns ...string) ([]systemd.UnitChange, error)
	restoreUnits    func(ctx context.Context, record string, except ...string) error
	unitState       func(context.Context) (systemd.UnitState, error)
	startUnit       func(ctx context.Context, paths config.Paths, bin string) error
	planUFW         func() string
	resetSteps      func(paths config.Paths, aside string, keepPostgresOff bool) []install.Step
	probeHosts      func(install.Discovery, context.Context) (next install.Action, reason string, members []string)
	prepareInit     func(context.Context, config.Paths, config.File, cluster.Settings, []string, *install.Adoption,
		...func(*config.State) error) (config.State, error)
	checkJoin func(context.Context, cluster.Token, joinRequestFunc, cluster.JoinOptions) error
	join      func(context.Context, cluster.Token, joinRequestFunc, cluster.JoinOptions) (cluster.JoinResponse, error)

	ensurePostgresUID func(ctx context.Context, uid uint32) error
}

type joinRequestFunc = func(cluster.Hello) (cluster.JoinRequest, error)

var localSystem = system{
	checkRoot: host.CheckRoot, hasSystemd: systemd.Available,
	hasAddress: host.HasAddress, networkOf: host.NetworkOf, checkAddress: install.CheckAddress,
	checkDisk: install.CheckDisk, checkPorts: install.CheckPorts, checkNoUserData: install.CheckNoUserData,
	checkSystem: install.CheckSystem, planPackages: install.PlanPackages, installPackages: (*install.PackagePlan).Install,
	kernelUnfit: kernel.LacksSocketDestroy, installBinary: install.EnsureBinary,
	choosePostgres: install.ChoosePostgres, checkPatroni: install.CheckPatroni,
	disableUnits: systemd.Quiesce, restoreUnits: systemd.Restore, unitState: systemd.State, startUnit: startUnit, resetSteps: resetSteps,
	probeHosts: install.Discovery.Probe, prepareInit: install.PrepareInit, checkJoin: cluster.CheckJoin, join: cluster.Join,
	planUFW: ufw.Host.Plan, clockUnsynced: isClockUnsynchronized, ensurePostgresUID: ensurePostgresUID,
}

// isClockUnsynchronized reports whether the kernel says that no time service keeps the clock.
func isClockUnsynchronized() bool {
	var t unix.Timex // zero modes: read only
	_, err := unix.Adjtimex(&t)
	return err == nil && t.Status&unix.STA_UNSYNC != 0
}
