package major

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"pgha/internal/base/apt"
	"pgha/internal/base/diskuse"
	"pgha/internal/base/fsx"
	"pgha/internal/base/host"
	"pgha/internal/base/poll"
	"pgha/internal/base/stall"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgbackrest"
	"pgha/internal/pg/pgtool"
)

// Facts describes a node before an upgrade.
type Facts struct {
	Major   int    `json:"major"`
	Release string `json:"release"` // such as "Debian GNU/Linux 13 (trixie)"
	Patroni string `json:"patroni"`
	// PatroniProblem explains why the installed Patroni would not start, or is "".
	PatroniProblem string `json:"patroni_problem,omitempty"`
	// PgBackRest is the installed version while backups are on.
	PgBackRest string `json:"pgbackrest,omitempty"`
	// Installed and Available are the target PostgreSQL's installed version and apt candidate.
	Installed string `json:"installed,omitempty"`
	Available string `json:"available,omitempty"`
	// Missing lists required packages that apt lacks for the target version.
	Missing []string `json:"missing,omitempty"`
	// Install lists the packages to install.
	Install []string `json:"install,omitempty"`
	// DataDirProblem explains why the target data directory cannot be created, or is "".
	DataDirProblem string `json:"place,omitempty"`
	Size           uint64 `json:"size"` // of the data directory
	// RetainedSize is the size of the target version's intact data, or 0 if there is none.
	RetainedSize uint64 `json:"kept,omitempty"`
	Free         uint64 `json:"free"`            // on the data disk
	Total        uint64 `json:"total,omitempty"` // of that disk
}

// space returns the data disk. Version 0.5.0 does not send its size.
func (f Facts) space() diskuse.Space {
	return diskuse.Space{Free: f.Free, Total: cmp.Or(f.Total, f.Free+f.Size)}
}

func (u *Upgrader) gatherFacts(ctx context.Context, req Request) (f Facts, err error) {
	f.Major, f.Patroni = u.n.Config.PGMajor(), u.deps.PatroniVersion()
	if err := u.deps.CheckPatroni(ctx); err != nil {
		f.PatroniProblem = err.Error()
	}
	if b := u.n.World().Backups; b != nil && b.On {
		f.PgBackRest = pgbackrest.InstalledRelease(ctx)
	}
	f.Release = host.LocalSystem().Name
	data := filepath.Clean(u.n.Config.Postgres.DataDir)
	f.Free, f.Total, err = host.DiskFree(filepath.Dir(data))
	if err != nil {
		return f, err
	}
	size, err := pgtool.DirSize(data, "lost+found")
	if err != nil {
		return f, err
	}
	f.Size = uint64(size)
	f.RetainedSize, err = retainedSize(data, f, req)
	if err != nil {
		return f, err
	}
	names, err := requiredPackages(ctx, req)
	if err != nil {
		return f, err
	}
	candidates, err := apt.Candidates(ctx, names...)
	if err != nil {
		return f, err
	}
	for i, name := range names {
		c := candidates[name]
		if i == 0 {
			f.Installed, f.Available = c.Installed, c.Available
		}
		switch {
		case c.Installed != "":
		case c.Available == "":
			f.Missing = append(f.Missing, name)
		default:
			f.Install = append(f.Install, name)
		}
	}
	if err := u.checkNewDataDir(req); err != nil {
		f.DataDirProblem = err.Error()
	}
	return f, nil
}

// retainedSize returns the size of version req.To's data, or 0 unless it is intact.
func retainedSize(data string, f Facts, req Request) (uint64, error) {
	if f.Major == req.To {
		return f.Size, nil
	}
	other, err := dirForVersion(data, req.From, req.To)
	if err != nil {
		return 0, nil // checkNewDataDir reports this
	}
	if info, err := patroni.InspectDataDir(other); err != nil || info.State != patroni.DataDirValid {
		return 0, err
	}
	size, err := pgtool.DirSize(other, "lost+found")
	return uint64(size), err
}

// requiredPackages returns the target version's counterparts of the installed packages, the server first.
func requiredPackages(ctx context.Context, req Request) ([]string, error) {
	all, err := apt.InstalledHeld(ctx, req.From)
	if err != nil {
		return nil, err
	}
	return successorPackages(all, req), nil
}

func successorPackages(installed []string, req Request) []string {
	out := []string{fmt.Sprintf("postgresql-%d", req.To)}
	from, to := fmt.Sprintf("-%d", req.From), fmt.Sprintf("-%d", req.To)
	for _, name := range installed {
		if !strings.HasPrefix(name, "postgresql") || !strings.Contains(name+"-", from+"-") ||
			strings.Contains(name, "-dbgsym") || strings.HasPrefix(name, "postgresql-client") {
			continue
		}
		if other := strings.TrimSuffix(strings.Replace(name+"-", from+"-", to+"-", 1), "-"); !slices.Contains(out, other) {
			out = append(out, other)
		}
	}
	return out
}

// checkNewDataDir fails if the target data directory cannot be created next to the current directory.
func (u *Upgrader) checkNewDataDir(req Request) error {
	data := filepath.Clean(u.n.Config.Postgres.DataDir)
	other, err := dirForVersion(data, req.From, req.To)
	if err != nil {
		return err
	}
	info, err := patroni.InspectDataDir(data)
	if err != nil {
		return err
	}
	if info.HasTablespaces {
		return errors.New("the database has tablespaces, which pgha does not upgrade yet")
	}
	parent := filepath.Dir(other)
	for {
		if _, err := os.Stat(parent); !errors.Is(err, fs.ErrNotExist) {
			break
		}
		parent = filepath.Dir(parent)
	}
	var dataStat, parentStat unix.Stat_t
	if err := errors.Join(unix.Stat(data, &dataStat), unix.Stat(parent, &parentStat)); err != nil {
		return fmt.Errorf("check %s: %w", parent, err)
	}
	if dataStat.Dev != parentStat.Dev {
		return fmt.Errorf("%s and %s are on different file systems, which prevents hard links: mount the disk one directory higher", other, data)
	}
	if err := unix.Access(parent, unix.W_OK); err != nil {
		return fmt.Errorf("%s is read-only for pgha: add it to sandbox.writable in pgha.yml", parent)
	}
	if _, err := os.Lstat(other); err == nil && !u.hasMarker(other) {
		return fmt.Errorf("%s already exists and was not created by pgha: move it elsewhere", other)
	}
	return nil
}

// markerPath returns the file that marks a data directory as created for an upgrade, until that data serves.
func markerPath(dir string) string { return dir + ".upgrading" }

func (u *Upgrader) hasMarker(dir string) bool {
	_, err := os.Stat(markerPath(dir))
	return err == nil
}

// removeDataDir deletes a data directory, which may hold terabytes.
func (u *Upgrader) removeDataDir(dir string) error {
	defer u.deps.AllowLongPass()()
	return patroni.DeleteData(dir, func() error { return fsx.RemoveAll(dir) })
}

// deleteWithProgress deletes a data directory, and reports each file as the progress of ctx.
func deleteWithProgress(ctx context.Context, dir string) error {
	return patroni.DeleteData(dir, func() error {
		_ = filepath.WalkDir(dir, func(path string, entry os.DirEntry, err error) error { // RemoveAll reports what remains
			if err == nil && entry.Type().IsRegular() && fsx.Remove(path) == nil {
				stall.Advance(ctx)
			}
			return err
		})
		return fsx.RemoveAll(dir)
	})
}

// removeIfMarked deletes a directory that was created for an abandoned upgrade.
func (u *Upgrader) removeIfMarked(dir string) error {
	if !u.hasMarker(dir) {
		return nil
	}
	if err := u.removeDataDir(dir); err != nil {
		return fmt.Errorf("remove the upgrade's files: %w", err)
	}
	return u.unmark(dir)
}

func (u *Upgrader) unmark(dir string) error {
	if err := errors.Join(fsx.RemoveAll(workDir(dir)), fsx.RemoveDurably(markerPath(dir))); err != nil {
		return fmt.Errorf("remove the upgrade's files: %w", err)
	}
	return nil
}

// workDir returns the working and log directory of the upgrade tools.
func workDir(dir string) string { return dir + ".work" }

// mkdir creates dir and its parents for the PostgreSQL user.
func (u *Upgrader) mkdir(dir string) error {
	if _, err := os.Stat(dir); err == nil {
		return nil
	}
	if err := u.mkdir(filepath.Dir(dir)); err != nil {
		return err
	}
	owner := u.deps.DatabaseUser()
	return fsx.MakeDir(dir, 0o750, int(owner.UID), int(owner.GID))
}

func (u *Upgrader) install(ctx context.Context, req Request) (none node.None, err error) {
	f, err := u.gatherFacts(ctx, req)
	if err != nil || len(f.Install) == 0 {
		return none, err
	}
	u.n.Log.Info("installing another major version of PostgreSQL", "packages", f.Install)
	if err := u.deps.InstallPackages(context.WithoutCancel(ctx), f.Install...); err != nil {
		return none, err
	}
	return none, u.deps.CheckPatroni(ctx) // apt may have upgraded it too
}

// waitPrepared waits until this node has applied the first phase of an upgrade or rollback.
func (u *Upgrader) waitPrepared(ctx context.Context, _ node.None) (none node.None, err error) {
	err = poll.Until(ctx, 100*time.Millisecond, 0, func() (bool, error) {
		u.mu.Lock()
		reconciled := u.reconciledPhase
		u.mu.Unlock()
		if reconciled == phasePrepare || reconciled == phasePrepareRollback {
			return true, nil
		}
		if c := u.state.Cached(); c != nil &&
			!slices.Contains([]phase{phasePrepare, phasePrepareRollback, "", phaseAborted, phaseAwaitFinish, phaseCopy}, c.Phase) {
			return false, cluster.Errorf(cluster.CodeConflict, "no upgrade is starting")
		}
		u.n.Wake()
		return false, nil
	})
	if err != nil && ctx.Err() != nil {
		err = fmt.Errorf("%s has not prepared for the upgrade: %w", u.n.Config.Name, err)
	}
	return none, err
}

// HaltResult describes a stopped PostgreSQL.
type HaltResult struct {
	SystemID string `json:"system_id"`
	// Checkpoint and State are the last checkpoint's location and the cluster state in pg_control.
	Checkpoint string `json:"checkpoint"`
	State      string `json:"state"`
}

// halt stops this node's PostgreSQL if the stored phase requires it. A replica first replays all received WAL.
func (u *Upgrader) halt(ctx context.Context, _ node.None) (out HaltResult, err error) {
	c, _, err := u.state.FetchWithRetry(ctx)
	if err != nil {
		return out, err
	}
	nodeMode := decideMode(c, u.n.Config.Name)
	if nodeMode == modeRunning || c.Phase == phasePrepare {
		return out, cluster.Errorf(cluster.CodeConflict, "no upgrade requires stopping PostgreSQL on %s", u.n.Config.Name)
	}
	ctx, cancel := u.n.WhileWorking(context.WithoutCancel(ctx), ops.HaltStallLimit, u.n.Config.Name)
	defer cancel()
	u.downtime.Hold(true)
	if nodeMode == modePostgresOnly {
		u.waitForReplay(ctx)
	}
	u.downtime.Stopping.Lock()
	defer u.downtime.Stopping.Unlock()
	if u.deps.IsDatabaseRunning() {
		if err := u.downtime.StopLocked(ctx, u.n.Config.Name); err != nil {
			return out, err
		}
	}
	if c.Phase == phaseRollbackHalt { // the data is abandoned and may be incomplete
		return out, nil
	}
	data := u.n.Config.Postgres.DataDir
	control, err := u.tools(u.n.Config.Postgres.BinDir, "/").ReadControl(ctx, data)
	if err != nil {
		return out, err
	}
	return HaltResult{SystemID: patroni.SystemID(data), Checkpoint: control.Checkpoint, State: control.State}, nil
}

// waitForReplay waits until a replica of a stopped primary has replayed all received WAL.
func (u *Upgrader) waitForReplay(ctx context.Context) {
	ctx, cancel := stall.WithLimit(ctx, time.Minute)
	defer cancel()
	conn, err := u.n.ConnectLocalPostgres(ctx)
	if err != nil {
		return // the checkpoint comparison catches any lag
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	var previous, replayed string
	poll.Holds(ctx, 20*time.Millisecond, 0, func() (done bool) {
		err := conn.QueryRow(ctx, `SELECT pg_last_wal_replay_lsn()::text, NOT pg_is_in_recovery()
OR pg_last_wal_replay_lsn() >= pg_last_wal_receive_lsn() AND NOT EXISTS (SELECT FROM pg_stat_wal_receiver)`).Scan(&replayed, &done)
		if replayed != previous {
			previous = replayed
			stall.Advance(ctx)
		}
		return done || err != nil
	})
}

// exec runs a PostgreSQL binary in dir and returns its combined output.
func (u *Upgrader) exec(ctx context.Context, dir, path string, args ...string) (string, error) {
	out, err := u.tools(filepath.Dir(path), dir).Run(ctx, filepath.Base(path), args...)
	return out.Stdout + out.Stderr, err
}

func (u *Upgrader) tools(binDir, workingDir string) pgtool.Tools {
	return pgtool.Tools{BinDir: binDir, Command: u.command, Dir: workingDir}
}

// command lifts the limit of a minute within which pg_upgrade's servers must start and stop. The task's stall limit remains.
func (u *Upgrader) command(ctx context.Context, path string, args ...string) *exec.Cmd {
	cmd := u.deps.DatabaseCommand(ctx, path, args...)
	if filepath.Base(path) == "pg_upgrade" {
		cmd.Env = append(cmd.Environ(), "PGCTLTIMEOUT=3600")
	}
	return cmd
}
