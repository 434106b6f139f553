package install

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/gate/kernel"
	"pgha/internal/host/firewall"
	"pgha/internal/host/harden"
	"pgha/internal/host/srcroute"
	"pgha/internal/model/config"
	"pgha/internal/pg/patroni"
	"pgha/supervisor"
)

// Step is an idempotent step of a reset.
type Step struct {
	Name     string
	Run      func(context.Context) error
	Required bool // the later steps must not run if this one fails
}

// ResetSteps returns the steps that reset this host after its unit is removed: stop the remaining processes, remove the firewall
// and move the data to asideDir. They hold the daemon's lock from the first step to the last, because a daemon that started in between
// would restore the files that the reset moves.
func ResetSteps(p config.Paths, asideDir string) []Step {
	var unlock func()
	return []Step{
		// A PostgreSQL that still runs would accept clients without the firewall, and would write to the moved data.
		{Name: "stop the daemon, Patroni, PostgreSQL and HAProxy", Required: true, Run: func(ctx context.Context) (err error) {
			if unlock, err = displaceDaemon(ctx, p); err != nil {
				return err
			}
			return stopLeftovers(ctx, p)
		}},
		{Name: "remove the firewall's tables", Run: removeTables},
		{Name: "move the data aside", Run: func(context.Context) error {
			defer unlock()
			return moveAside(p, asideDir)
		}},
	}
}

// stopLeftovers stops the processes that this node's daemon has left running.
func stopLeftovers(ctx context.Context, p config.Paths) error {
	cfg, errConfig := config.Load(p.Config())
	var errs []error
	for _, name := range []string{"patroni", "haproxy", api.PartPooler, "heart"} {
		if err := StopLeftover(ctx, p, name); err != nil {
			errs = append(errs, errNotStopped(name, err))
		}
	}
	if errConfig != nil || cfg.Postgres.DataDir == "" {
		return errors.Join(errs...)
	}
	info, err := patroni.InspectDataDir(cfg.Postgres.DataDir)
	if err == nil && info.Running {
		// SIGINT is PostgreSQL's fast shutdown.
		if err := supervisor.Terminate(ctx, info.PID, syscall.SIGINT, time.Minute); err != nil {
			errs = append(errs, errNotStopped("PostgreSQL", err))
		}
	}
	return errors.Join(errs...)
}

// errNotStopped advises a reboot, because a process that waits for a disk cannot be killed.
func errNotStopped(program string, err error) error {
	return fmt.Errorf("%s does not stop (%w): reboot this host", program, err)
}

// StopLeftover terminates the named process if an earlier daemon left it running.
func StopLeftover(ctx context.Context, p config.Paths, name string) error {
	pid, err := supervisor.Lookup(p.Run, name)
	if err != nil || pid == 0 {
		return err
	}
	return supervisor.Terminate(ctx, pid, syscall.SIGTERM, 90*time.Second)
}

// displaceDaemon takes the daemon's lock. If a daemon holds it, that daemon runs without a unit, and is terminated first.
func displaceDaemon(ctx context.Context, p config.Paths) (unlock func(), err error) {
	unlock, err = config.LockDaemon(p)
	if err == nil {
		return unlock, nil
	}
	text, readErr := os.ReadFile(p.Lock())
	pid, parseErr := strconv.Atoi(strings.TrimSpace(string(text)))
	if readErr != nil || parseErr != nil || pid <= 1 {
		return nil, fmt.Errorf("find the daemon: %w", err)
	}
	if err := supervisor.Terminate(ctx, pid, syscall.SIGTERM, 3*time.Minute); err != nil {
		return nil, errNotStopped("the daemon", err)
	}
	return config.LockDaemon(p)
}

// removeTables deletes pgha's nftables tables and its routing table. PostgreSQL must be stopped.
func removeTables(ctx context.Context) error {
	return errors.Join(RemoveFirewall(ctx), removeGate(ctx), srcroute.Remove())
}

// RemoveFirewall deletes the firewall's nftables table.
func RemoveFirewall(ctx context.Context) error {
	fw, err := firewall.New(slog.New(slog.DiscardHandler))
	if err != nil {
		return fmt.Errorf("open nftables: %w", err)
	}
	return fw.Remove(ctx)
}

// moveAside moves the configuration and the state directory's contents to asideDir. The state file moves last, so that an
// incomplete reset is recognizable.
func moveAside(p config.Paths, asideDir string) error {
	if err := os.MkdirAll(asideDir, 0o711); err != nil {
		return fmt.Errorf("create %s: %w", asideDir, err)
	}
	entries, err := os.ReadDir(p.Lib)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("list %s: %w", p.Lib, err)
	}
	var errs []error
	move := func(from string) {
		err := os.Rename(from, filepath.Join(asideDir, filepath.Base(from)))
		if errors.Is(err, syscall.EXDEV) { // the configuration, on another file system
			err = copyAndRemove(from, filepath.Join(asideDir, filepath.Base(from)))
		}
		if errors.Is(err, syscall.EBUSY) { // a mount point; the data stays on its disk
			err = moveAsideOnMount(from, asideDir)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, fmt.Errorf("move %s aside: %w", from, err))
		}
	}
	move(p.Spares()) // first, or a start would undo an incomplete reset
	move(p.Config())
	move(p.BackupConnect())
	for _, e := range entries {
		// The records of pgha harden belong to the host, not to the node.
		if path := filepath.Join(p.Lib, e.Name()); path != p.State() && e.Name() != filepath.Base(harden.DefaultDir) &&
			!strings.HasPrefix(e.Name(), config.ResetDirPrefix) {
			move(path)
		}
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	move(p.State())
	errs = append(errs, os.RemoveAll(p.Run))
	return errors.Join(errs...)
}

// moveAsideOnMount moves a mount point's contents into a subdirectory and links to it from asideDir.
func moveAsideOnMount(mountPoint, asideDir string) error {
	to := filepath.Join(mountPoint, filepath.Base(asideDir))
	if err := os.Mkdir(to, 0o711); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	entries, err := os.ReadDir(mountPoint)
	errs := []error{err}
	for _, e := range entries {
		if e.Name() != "lost+found" && !strings.HasPrefix(e.Name(), config.ResetDirPrefix) {
			errs = append(errs, os.Rename(filepath.Join(mountPoint, e.Name()), filepath.Join(to, e.Name())))
		}
	}
	if err := os.Symlink(to, filepath.Join(asideDir, filepath.Base(mountPoint))); !errors.Is(err, fs.ErrExist) {
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// SetAsideDirs returns the directories that hold the data after a reset: asideDir and a directory on each mounted disk.
func SetAsideDirs(asideDir string) []string {
	dirs := []string{asideDir}
	links, _ := filepath.Glob(filepath.Join(asideDir, "*"))
	for _, l := range links {
		if to, err := os.Readlink(l); err == nil && filepath.Base(to) == filepath.Base(asideDir) {
			dirs = append(dirs, to)
		}
	}
	return dirs
}

func copyAndRemove(from, to string) error {
	data, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	if err := fsx.WriteFile(to, data, 0o600, fsx.KeepOwner, fsx.KeepOwner); err != nil {
		return err
	}
	return os.Remove(from)
}

// removeGate removes the gate from the kernel. PostgreSQL must be stopped.
func removeGate(ctx context.Context) error {
	k, err := kernel.New(slog.New(slog.DiscardHandler), 1) // the port does not matter
	if err != nil {
		return fmt.Errorf("open nftables: %w", err)
	}
	return errors.Join(k.Remove(ctx), k.Close())
}
