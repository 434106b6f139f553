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
	"pgha/internal/model/config"
	"pgha/internal/pg/patroni"
	"pgha/supervisor"
)

// Step is one part of a reset. Each can be repeated.
type Step struct {
	Name string
	Run  func(context.Context) error
}

// ResetSteps returns what makes this host no node any more, once its unit is
// gone: what still runs is stopped, the firewall opened, and the data moved
// to aside.
func ResetSteps(p config.Paths, aside string) []Step {
	return []Step{
		{"stop the daemon, Patroni, PostgreSQL and HAProxy", func(ctx context.Context) error { return stopLeftovers(ctx, p) }},
		{"remove the firewall's tables", removeTables},
		{"move the data aside", func(context.Context) error { return moveAside(p, aside) }},
	}
}

// stopLeftovers ends what runs of this node without its daemon.
func stopLeftovers(ctx context.Context, p config.Paths) error {
	cfg, errConfig := config.Load(p.Config())
	var errs []error
	if err := stopDaemon(ctx, p); err != nil {
		errs = append(errs, err)
	}
	for _, name := range []string{"patroni", "haproxy", api.PartPooler, "heart"} {
		if err := StopLeftover(ctx, p, name); err != nil {
			errs = append(errs, fmt.Errorf("stop %s: %w", name, err))
		}
	}
	if errConfig != nil || cfg.Postgres.DataDir == "" {
		return errors.Join(errs...)
	}
	info, err := patroni.InspectDataDir(cfg.Postgres.DataDir)
	if err == nil && info.Running {
		// SIGINT is PostgreSQL's fast shutdown.
		errs = append(errs, supervisor.Terminate(ctx, info.PID, syscall.SIGINT, time.Minute))
	}
	return errors.Join(errs...)
}

// StopLeftover ends a process that an earlier daemon has left running, by its name.
func StopLeftover(ctx context.Context, p config.Paths, name string) error {
	pid, err := supervisor.Lookup(p.Run, name)
	if err != nil || pid == 0 {
		return err
	}
	return supervisor.Terminate(ctx, pid, syscall.SIGTERM, 90*time.Second)
}

// stopDaemon ends a daemon that runs without a unit.
func stopDaemon(ctx context.Context, p config.Paths) error {
	r, err := api.NewLocal(p).Report(ctx)
	if errors.Is(err, api.ErrNotRunning) {
		return stopSilent(ctx, p)
	}
	if err != nil {
		return fmt.Errorf("find the daemon: %w", err)
	}
	return supervisor.Terminate(ctx, r.PID, syscall.SIGTERM, 3*time.Minute)
}

// stopSilent ends a daemon that does not answer yet, or any more: it is known by
// its lock.
func stopSilent(ctx context.Context, p config.Paths) error {
	unlock, err := config.LockDaemon(p)
	if err == nil {
		unlock()
		return nil
	}
	if errors.Is(err, fs.ErrNotExist) { // no daemon has run since the boot
		return nil
	}
	text, rerr := os.ReadFile(p.Lock())
	pid, perr := strconv.Atoi(strings.TrimSpace(string(text)))
	if rerr != nil || perr != nil || pid <= 1 {
		return fmt.Errorf("find the daemon: %w", err)
	}
	return supervisor.Terminate(ctx, pid, syscall.SIGTERM, 3*time.Minute)
}

// removeTables takes pgha's tables out of the kernel; PostgreSQL is gone.
func removeTables(ctx context.Context) error {
	return errors.Join(RemoveFirewall(ctx), removeGate(ctx))
}

// RemoveFirewall takes the firewall's table out of the kernel.
func RemoveFirewall(ctx context.Context) error {
	fw, err := firewall.New(slog.New(slog.DiscardHandler))
	if err != nil {
		return fmt.Errorf("open nftables: %w", err)
	}
	return fw.Remove(ctx)
}

// moveAside renames the state directory and takes the configuration along. The
// state file goes last: until then the host is known to be half reset.
func moveAside(p config.Paths, aside string) error {
	if err := os.Mkdir(aside, 0o711); err != nil && !errors.Is(err, fs.ErrExist) {
		return fmt.Errorf("make %s: %w", aside, err)
	}
	entries, err := os.ReadDir(p.Lib)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("list %s: %w", p.Lib, err)
	}
	var errs []error
	move := func(from string) {
		err := os.Rename(from, filepath.Join(aside, filepath.Base(from)))
		if errors.Is(err, syscall.EXDEV) { // the configuration, on another file system
			err = copyAway(from, filepath.Join(aside, filepath.Base(from)))
		}
		if errors.Is(err, syscall.EBUSY) { // a disk is mounted there, and keeps what is on it
			err = moveWithin(from, aside)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, fmt.Errorf("move %s aside: %w", from, err))
		}
	}
	move(p.Config())
	for _, e := range entries {
		// What pgha harden has kept belongs to the host, not to the node.
		if path := filepath.Join(p.Lib, e.Name()); path != p.State() && e.Name() != filepath.Base(harden.DefaultDir) && !strings.HasPrefix(e.Name(), config.ResetDirPrefix) {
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

// moveWithin moves what is on a disk aside on that disk, with a link to it in aside.
func moveWithin(disk, aside string) error {
	to := filepath.Join(disk, filepath.Base(aside))
	if err := os.Mkdir(to, 0o711); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	entries, err := os.ReadDir(disk)
	errs := []error{err}
	for _, e := range entries {
		if e.Name() != "lost+found" && !strings.HasPrefix(e.Name(), config.ResetDirPrefix) {
			errs = append(errs, os.Rename(filepath.Join(disk, e.Name()), filepath.Join(to, e.Name())))
		}
	}
	if err := os.Symlink(to, filepath.Join(aside, filepath.Base(disk))); !errors.Is(err, fs.ErrExist) {
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// MovedTo lists where a reset has put the data: aside, and a directory on each disk that
// was mounted for it.
func MovedTo(aside string) []string {
	dirs := []string{aside}
	links, _ := filepath.Glob(filepath.Join(aside, "*"))
	for _, l := range links {
		if to, err := os.Readlink(l); err == nil && filepath.Base(to) == filepath.Base(aside) {
			dirs = append(dirs, to)
		}
	}
	return dirs
}

func copyAway(from, to string) error {
	data, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	if err := fsx.WriteFile(to, data, 0o600, fsx.KeepOwner, fsx.KeepOwner); err != nil {
		return err
	}
	return os.Remove(from)
}

// removeGate takes the gate out of the kernel; PostgreSQL must be gone.
func removeGate(ctx context.Context) error {
	k, err := kernel.New(slog.New(slog.DiscardHandler), 1) // the port does not matter
	if err != nil {
		return fmt.Errorf("open nftables: %w", err)
	}
	return errors.Join(k.Remove(ctx), k.Close())
}
