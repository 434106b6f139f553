package doctor

import (
	"cmp"
	"context"
	"errors"
	"os"
	"time"

	"pgha/internal/base/apt"
	"pgha/internal/base/diskcheck"
	"pgha/internal/base/fsx"
	"pgha/internal/base/host"
	"pgha/internal/base/pgdata"
	"pgha/internal/base/poll"
	"pgha/internal/base/remedy"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/systemd"
)

// unitTimeout limits the questions to systemd, and the wait for the end of a start that is under way.
const unitTimeout = 3 * time.Second

// minFreeBytes is the room below which a disk counts as full.
const minFreeBytes = 1 << 20

// downFacts are the measurements of a host whose daemon does not answer.
type downFacts struct {
	hangs       bool   // the daemon accepts connections but times out
	failedDisks string // file systems that have failed
	readOnly    error  // /etc/fstab asks for such a state
	state       config.State
	postgres    string         // whether PostgreSQL is running; "" on a witness
	startErr    error          // why the daemon would refuse to start
	immutable   string         // a directory that the daemon writes to
	fullDisk    string         // the mount point of the node's state, if it has no room
	taken       *host.Listener // another program on the API port
	exit        lastExit

	foreground  bool // the host has no systemd, or the node was set up with --no-service
	unit        systemd.UnitState
	unitErr     error
	unitBinary  string // in pgha's own unit file
	dropIn      string // the newest of pgha.service
	executable  string // of this process
	restriction error  // a setting of a drop-in that can make the daemon exit
}

// DiagnoseDaemon finds out within a few seconds why the local daemon does not answer. checkStart returns why it would refuse to start.
// The only error is [config.ErrNoNode].
func DiagnoseDaemon(ctx context.Context, p config.Paths, checkStart func(config.Paths) error, hangs bool) (*DaemonFailure, error) {
	f := downFacts{hangs: hangs, failedDisks: config.DescribeFailedDisks(ctx, p), foreground: !systemd.Available()}
	if f.failedDisks != "" {
		f.readOnly = findReadOnlyEntry(p)
		return decideDaemonFailure(f), nil // any further read may hang
	}
	f.state, _ = config.LoadState(p) // checkStart reports the error
	if hangs {
		return decideDaemonFailure(f), nil
	}
	f.readUnit(ctx)
	f.startErr = checkStart(p)
	if errors.Is(f.startErr, config.ErrNoNode) && len(f.unit.Unmounted) == 0 {
		return nil, f.startErr
	}
	f.exit = readLastExit(p, f.state.CreatedAt)
	f.exit.Command = apt.MakeRunnable(f.exit.Command)
	// A missing package also fails the other check, which has no remedy for it.
	if cause := FindCause(ctx, p, f.exit.Cause); cause != nil && !errors.Is(cause, context.DeadlineExceeded) {
		f.startErr = cause
	}
	f.restriction = FindRestriction(p)
	f.immutable = findImmutable(p.Lib, p.Etcd(), p.Run)
	if free, _, err := host.DiskFree(p.Lib); err == nil && free < minFreeBytes {
		f.fullDisk = diskcheck.MountPoint(p.Lib)
	}
	f.readNode(p)
	return decideDaemonFailure(f), nil
}

// readUnit waits for the end of a start, because systemd forgets the result of the previous one meanwhile.
func (f *downFacts) readUnit(ctx context.Context) {
	if f.foreground {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, unitTimeout)
	defer cancel()
	f.unit, f.unitErr = systemd.State(ctx)
	for f.unitErr == nil && f.unit.Restarts > 0 && !f.unit.HasExited() && poll.Sleep(ctx, 100*time.Millisecond) {
		if next, err := systemd.State(ctx); err == nil {
			f.unit = next
		}
	}
	f.foreground = f.unitErr == nil && f.unit.IsAbsent()
	f.unitBinary = systemd.InstalledBinary()
	f.dropIn = systemd.NewestDropIn(systemd.UnitName, f.unit.DropIns)
	executable, _ := os.Executable() // without it, the advice names pgha
	f.executable = cmp.Or(executable, "pgha")
}

// readNode adds the facts that depend on the configuration.
func (f *downFacts) readNode(p config.Paths) {
	cfg, err := config.Load(p.Config())
	if err != nil {
		return // startErr has it
	}
	if cfg.Role == cluster.RoleData {
		f.postgres = describePostgres(cfg.Postgres.DataDir)
	}
	// Without its other ports, the daemon keeps running and reports them itself. A daemon that is starting may hold this one.
	listener, found := host.FindListener(cfg.Ports.API)
	if found && !listener.IsPgha() && listener.Process != "pgha" && (listener.PID != 0 || listener.Unit != "") {
		f.taken = &listener
	}
}

// describePostgres says whether PostgreSQL is running while the daemon is down.
func describePostgres(dir string) string {
	if file, err := pgdata.ReadPIDFile(dir); err == nil {
		if running, err := pgdata.HasCwd(file.PID, dir); err == nil && running {
			return "PostgreSQL is still running, but fencing blocks its clients until pgha is back"
		}
	}
	return "PostgreSQL is not running either"
}

// findImmutable returns the first directory that not even root can change, or "".
func findImmutable(dirs ...string) string {
	for _, dir := range dirs {
		if fsx.IsImmutable(dir + "/") {
			return dir
		}
	}
	return ""
}

// Err returns the failure as an error that ends with its remedy.
func (d *DaemonFailure) Err() error {
	if d.Command == "" {
		return errors.New(d.Message + "\n" + d.Advice)
	}
	return remedy.With(errors.New(d.Message+"\n"+d.Advice), d.Command)
}
