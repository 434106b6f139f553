package main

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"pgha/internal/base/host"
)

// ratesRow is the busyRow that backs up, restores and verifies the database.
const ratesRow = "rates"

// Figures of ratesRow: the database's size in MB, divided by the seconds that an operation takes.
const (
	figureBackup, figurePlainBackup   = "backup_rate", "plain_backup_rate"
	figureRestore, figurePlainRestore = "restore_rate", "plain_restore_rate"
	figureVerify, figurePlainVerify   = "verify_rate", "plain_verify_rate"
	figurePgBackRest                  = "plain_pgbackrest_rate"
)

// figureCompression is the database's size divided by that of pgha's backup.
const figureCompression = "compression"

// cpuSuffix turns the figure of a rate into that of the machine's CPU seconds during the operation.
const cpuSuffix = "_cpu_seconds"

// measureRates runs each operation with pgha and with its reference.
func (c *cluster) measureRates(ctx context.Context, primary string) (figures, error) {
	size, err := c.queryNumber(ctx, primary, databaseSizeSQL)
	if err != nil {
		return nil, err
	}
	pgha := func(args ...string) func() error {
		return func() error {
			_, err := c.system.(*pghaSystem).Pgha(ctx, primary, args...)
			return err
		}
	}
	backup, restored := c.baseBackupDir(), c.baseBackupDir()+"-restored"
	reference := plainPgBackRest{c, restored}
	f := figures{}
	for _, step := range []struct {
		figure string // empty if the step is not timed
		do     func() error
	}{
		// Otherwise only the first backup pays for a checkpoint.
		{"", func() error { return c.writeToBothDisks(ctx, primary, "CHECKPOINT") }},
		{figureBackup, func() error {
			stored, err := c.backUp(ctx, primary, "--full")
			f[figureCompression] = size / float64(stored)
			return err
		}},
		{figurePlainBackup, func() error { return c.baseBackup(ctx, primary) }},
		{figureRestore, pgha("restore", "--to", "latest", "--beside", "--yes")},
		{"", pgha("restore", "drop")},
		{figurePlainRestore, func() error { return c.restoreCopy(ctx, backup, restored) }},
		{figureVerify, pgha("doctor", "--data")},
		// pgha reads both nodes at once, and they share this machine's disk. So pg_checksums reads two copies too.
		{"", func() error { return c.recoverCopy(ctx, backup) }},
		{figurePlainVerify, func() error { return c.verifyCopies(ctx, backup, restored) }},
		{"", func() error { return reference.start(ctx) }},
		{figurePgBackRest, func() error { return reference.run(ctx, "--type=full", "backup") }},
		{"", func() error { return reference.stop(ctx) }},
	} {
		if step.figure == "" {
			err = step.do()
		} else {
			f[step.figure], f[step.figure+cpuSuffix], err = c.measureColdRate(ctx, size/mega, step.do)
		}
		if err != nil {
			return nil, err
		}
	}
	return f, errors.Join(os.RemoveAll(backup), os.RemoveAll(restored))
}

// measureColdRate runs an operation on mb megabytes that are not cached.
func (c *cluster) measureColdRate(ctx context.Context, mb float64, do func() error) (rate, cpuSeconds float64, err error) {
	if err := c.emptyPageCache(ctx); err != nil {
		return 0, 0, err
	}
	before, beforeErr := readMachineCPU()
	start := time.Now()
	err = do()
	rate = mb / time.Since(start).Seconds()
	after, afterErr := readMachineCPU()
	return rate, after.busy - before.busy, errors.Join(err, beforeErr, afterErr)
}

// emptyPageCache makes the next operation read the database and its backups from the disk, as it would if they were large.
func (c *cluster) emptyPageCache(ctx context.Context) error {
	syscall.Sync()
	for _, h := range dataHosts {
		if err := c.evictDatabase(ctx, h); err != nil {
			return err
		}
	}
	return filepath.WalkDir(c.repoDir(), func(path string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			err = evictPath(path)
		}
		if errors.Is(err, fs.ErrNotExist) { // WAL archiving renames its files
			return nil
		}
		return err
	})
}

// evictDatabase evicts the relation files of the application's database on a host.
func (c *cluster) evictDatabase(ctx context.Context, host string) error {
	dir, err := c.psql(ctx, host,
		"SELECT current_setting('data_directory') || '/base/' || oid FROM pg_database WHERE datname = current_database()")
	if err != nil {
		return err
	}
	paths, err := filepath.Glob(c.hosts().Host(host).Path(dir) + "/[0-9]*")
	for _, path := range paths {
		if err := evictPath(path); err != nil && !errors.Is(err, fs.ErrNotExist) { // a checkpoint deletes the files of dropped tables
			return err
		}
	}
	return err
}

func evictPath(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED), f.Close())
}

// runServerProgram runs one of PostgreSQL's programs on the witness, where it cannot be mistaken for a part of the cluster's server.
func (c *cluster) runServerProgram(ctx context.Context, program string, args ...string) error {
	servers, err := host.PostgresBinDirs()
	if err != nil || len(servers) == 0 {
		return errors.Join(errNoPostgres, err)
	}
	_, err = c.hosts().Host(witness).RunAs(ctx, "postgres", filepath.Join(servers[0].BinDir, program), args...)
	return err
}

func (c *cluster) restoreCopy(ctx context.Context, from, to string) error {
	if _, err := c.hosts().Host(witness).RunAs(ctx, "postgres", "cp", "--archive", "--reflink=never", from, to); err != nil {
		return err
	}
	return c.recoverCopy(ctx, to)
}

// recoverCopy syncs a base backup, replays its WAL with PostgreSQL's default settings, and shuts down.
func (c *cluster) recoverCopy(ctx context.Context, dir string) error {
	return c.runServerProgram(ctx, "postgres", "--single", "-D", dir, "-c", "config_file="+os.DevNull, "postgres")
}

func (c *cluster) verifyCopies(ctx context.Context, dirs ...string) error {
	errs := make([]error, len(dirs))
	var all sync.WaitGroup
	for i, dir := range dirs {
		all.Go(func() { errs[i] = c.runServerProgram(ctx, "pg_checksums", "--check", dir) })
	}
	all.Wait()
	return errors.Join(errs...)
}
