package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/base/host"
	"pgha/internal/pg/patroni"
	"pgha/tests/kit/testbed"
	"pgha/tests/suites/faults"
)

// backupStep names the backup and restore runs.
const backupStep = "backup"

// Backup is the cost of a backup or restore.
type Backup struct {
	GB   int     `json:"gb"` // of the database
	Took float64 `json:"seconds"`
	MB   float64 `json:"mb"` // size of the copy; 0 if none
	// Write and Slow are the median and 99th percentile latency of concurrent client writes.
	Write Millis `json:"write_ms"`
	Slow  Millis `json:"slow_ms"`
}

// backupCases run in order. do returns the measured duration, or 0 to time the whole call, and the size in bytes.
var backupCases = []struct {
	name, title string
	do          func(ctx context.Context, c *cluster, primary string) (time.Duration, int64, error)
}{
	{"nothing", "baseline", func(ctx context.Context, _ *cluster, _ string) (time.Duration, int64, error) {
		return 0, 0, sleep(ctx, baselineDuration)
	}},
	{"full", "`pgha backup now --full`", func(ctx context.Context, c *cluster, primary string) (time.Duration, int64, error) {
		size, err := c.backUp(ctx, primary, "--full")
		return 0, size, err
	}},
	{"basebackup", "`pg_basebackup`", func(ctx context.Context, c *cluster, primary string) (time.Duration, int64, error) {
		if err := c.baseBackup(ctx, primary); err != nil {
			return 0, 0, err
		}
		size, err := dirSize(c.baseBackupDir())
		return 0, size, err
	}},
	{"restore", "restore from `pgha backup`, until the database is available",
		func(ctx context.Context, c *cluster, primary string) (time.Duration, int64, error) {
			var result api.RestoreCheck
			err := c.system.(*pghaSystem).runJSON(ctx, primary, &result, "backup", "check", "--now", "--json")
			return result.Duration, result.Size, err
		}},
	{"copy", "restore from `pg_basebackup`, file copy only",
		func(ctx context.Context, c *cluster, primary string) (time.Duration, int64, error) {
			from, start := c.baseBackupDir(), time.Now()
			if _, err := c.hosts().Host(primary).RunAs(ctx,
				"postgres", "/usr/bin/cp", "--archive", "--reflink=never", from, from+"-back"); err != nil {
				return 0, 0, err
			}
			took := time.Since(start)
			size, err := dirSize(from + "-back")
			// Later cases need the disk space.
			return took, size, errors.Join(err, os.RemoveAll(from), os.RemoveAll(from+"-back"))
		}},
	{"whole", "`pgha restore --to latest`, in place", restoreInPlace()},
	{"discard", "in-place restore with `--discard`, overwriting the data", restoreInPlace("--discard")},
}

const baselineDuration = 20 * time.Second

// restoreInPlace restores the whole cluster, after waiting for a full backup newer than the previous restore.
func restoreInPlace(flags ...string) func(ctx context.Context, c *cluster, primary string) (time.Duration, int64, error) {
	return func(ctx context.Context, c *cluster, primary string) (time.Duration, int64, error) {
		s := c.system.(*pghaSystem)
		err := testbed.Until(ctx, "a full backup of this history", func() error {
			st, err := s.Status(ctx, primary)
			if err == nil && (st.Backups == nil || st.Backups.LastFull == nil || !st.Backups.LastFull.Started.After(c.lastRestore)) {
				err = errors.New("there is none")
			}
			return err
		})
		if err != nil {
			return 0, 0, err
		}
		start := time.Now()
		_, err = s.Pgha(ctx, primary, append([]string{"restore", "--to", "latest", "--yes"}, flags...)...)
		c.lastRestore = time.Now()
		return c.lastRestore.Sub(start), 0, err
	}
}

// runJSON runs a pgha command on a host and decodes its output.
func (s *pghaSystem) runJSON(ctx context.Context, host string, v any, args ...string) error {
	out, err := s.Pgha(ctx, host, args...)
	if err != nil {
		return err
	}
	if err := json.Unmarshal([]byte(out), v); err != nil {
		return fmt.Errorf("read what pgha %s answers: %w", strings.Join(args, " "), err)
	}
	return nil
}

func (c *cluster) baseBackupDir() string { return filepath.Join(c.repoDir(), "basebackup") }
func (c *cluster) repoDir() string       { return filepath.Join(c.dir, "store") }

// ensureBackups turns on backups to a directory that all hosts share, unless they are on.
func (c *cluster) ensureBackups(ctx context.Context, primary string) error {
	uid, gid, _, err := host.LookupUser("postgres")
	if err != nil {
		return err
	}
	if err = os.Mkdir(c.repoDir(), 0o700); errors.Is(err, fs.ErrExist) {
		return nil
	}
	if err := errors.Join(err, os.Chown(c.repoDir(), int(uid), int(gid))); err != nil {
		return fmt.Errorf("create the repository: %w", err)
	}
	return c.enableBackups(ctx, primary, c.repoDir())
}

// backUp takes a backup with pgha and returns its size in the repository.
func (c *cluster) backUp(ctx context.Context, primary string, flags ...string) (int64, error) {
	var result api.BackupResult
	err := c.system.(*pghaSystem).runJSON(ctx, primary, &result, append([]string{"backup", "now", "--json"}, flags...)...)
	return result.Backup.Stored, err
}

func (c *cluster) baseBackup(ctx context.Context, primary string, flags ...string) error {
	servers, err := host.PostgresBinDirs()
	if err != nil || len(servers) == 0 {
		return errors.Join(errNoPostgres, err)
	}
	flags = append(flags, "--host=/run/pgha/postgres", fmt.Sprint("--port=", postgresPort), "--username="+patroni.ReplicationUser,
		"--checkpoint=fast", "--pgdata="+c.baseBackupDir())
	_, err = c.hosts().Host(primary).RunAs(ctx, "postgres", filepath.Join(servers[0].BinDir, "pg_basebackup"), flags...)
	return err
}

func dirSize(dir string) (size int64, err error) {
	err = filepath.WalkDir(dir, func(_ string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		st, err := d.Info()
		if err == nil {
			size += st.Size()
		}
		return err
	})
	return size, err
}

// backupTimeoutPerGB covers filling the database and all backupCases.
const backupTimeoutPerGB = 10 * time.Minute

// measureBackups backs up and restores a database while clients write.
func (h *harness) measureBackups(ctx context.Context, gb int) (all []ScaleRun, err error) {
	if err := h.close(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, 2*waitTimeout+time.Duration(gb)*backupTimeoutPerGB)
	defer cancel()
	c, err := h.bringUp(ctx, "pgha", allHosts)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, h.drop("pgha")) }()
	primary, err := c.awaitHealthy(ctx)
	if err == nil {
		err = c.createTables(ctx, primary)
	}
	if err == nil {
		// Otherwise the WAL from filling stays on disk: WAL may use a twentieth of the disk.
		_, err = c.system.(*pghaSystem).Pgha(ctx, primary, "config", "set", "postgresql.max_wal_size=1GB", "--yes")
	}
	if err == nil {
		err = c.fill(ctx, primary, gb, mixedContent)
	}
	if err == nil {
		err = c.ensureBackups(ctx, primary)
	}
	if err != nil {
		return nil, err
	}
	for _, bc := range backupCases {
		g := ScaleRun{Step: backupStep, Run: Run{System: c.name, Row: bc.name, Date: time.Now().UTC()}, Backup: &Backup{GB: gb}}
		err := c.measureDuring(ctx, primary, &g, func() error {
			start := time.Now()
			took, size, err := bc.do(ctx, c, primary)
			if took == 0 {
				took = time.Since(start)
			}
			g.Backup.Took, g.Backup.MB = took.Seconds(), float64(size)/mega
			return err
		})
		if err != nil {
			return nil, fmt.Errorf("%s: %w", bc.name, err)
		}
		logf("%s: %.1f s, %.0f MB; a write took %.0f ms; %s", bc.name, g.Backup.Took, g.Backup.MB, g.Backup.Write, g.Run)
		all = append(all, g)
	}
	return all, nil
}

// measureDuring runs the workload during do and evaluates the clients' history.
func (c *cluster) measureDuring(ctx context.Context, primary string, g *ScaleRun, do func() error) error {
	first := c.ids.Add(1)
	w, err := c.startWorkload(ctx)
	if err != nil {
		return err
	}
	defer w.stop()
	if err := w.awaitServed(ctx, false); err != nil {
		return err
	}
	start := w.history.Now()
	if err := do(); err != nil {
		return err
	}
	end := w.history.Now()
	w.stop()
	have, err := c.rowIDs(ctx, primary, first)
	if err != nil {
		return err
	}
	ops := w.history.Ops()
	g.evaluate(scenario{}, primary, ops, have, start, end)
	var took sample
	for _, op := range ops {
		if op.Outcome == faults.Acknowledged && op.Invoke >= start && op.Return <= end {
			took = append(took, float64(ms(op.Return-op.Invoke)))
		}
	}
	if len(took) > 0 {
		slices.Sort(took)
		g.Backup.Write, g.Backup.Slow = Millis(took.quantile(0.5)), Millis(took.quantile(0.99))
	}
	return nil
}

func (r results) backupTable() string {
	var b strings.Builder
	for _, bc := range backupCases {
		for _, g := range r.ScaleRuns {
			if g.Step != backupStep || g.Row != bc.name {
				continue
			}
			if b.Len() == 0 {
				fmt.Fprintf(&b, "\n| a database of %d GB, while clients write | duration | size | median write latency "+
					"| 99th percentile | downtime | errors |\n|---|--:|--:|--:|--:|--:|--:|\n", g.Backup.GB)
			}
			size := "–"
			if g.Backup.MB > 0 {
				size = formatInt(g.Backup.MB) + " MB"
			}
			fmt.Fprintf(&b, "| %s | %s s | %s | %s ms | %s ms | %s s | %d |\n", bc.title, formatShort(g.Backup.Took), size,
				formatShort(float64(g.Backup.Write)), formatShort(float64(g.Backup.Slow)), formatSeconds(float64(g.Gap)), g.Errors)
		}
	}
	return b.String()
}
