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
	"pgha/internal/lab/testbed"
	"pgha/internal/pg/patroni"
	"pgha/tests/faults"
)

// ofBackup names the runs in which a database is copied and put back.
const ofBackup = "backup"

// Backup is what a copy of the database, or a restore from one, has taken.
type Backup struct {
	GB   int     `json:"gb"` // of the database
	Took float64 `json:"seconds"`
	MB   float64 `json:"mb"` // of the copy; 0: there is none
	// Write is what a client's write took meanwhile, in the middle, and Slow what one of a
	// hundred took at least.
	Write Millis `json:"write_ms"`
	Slow  Millis `json:"slow_ms"`
}

// copies are made, and put back, one after the other. do returns how long it took, if
// that is less than the whole, and the size in bytes.
var copies = []struct {
	name, title string
	do          func(ctx context.Context, c *cluster, primary string) (time.Duration, int64, error)
}{
	{"nothing", "nothing, for comparison", func(ctx context.Context, _ *cluster, _ string) (time.Duration, int64, error) {
		return 0, 0, wait(ctx, quiet)
	}},
	{"full", "`pgha backup now --full`", func(ctx context.Context, c *cluster, primary string) (time.Duration, int64, error) {
		var made api.BackupResult
		err := c.system.(*pghaSystem).answer(ctx, primary, &made, "backup", "now", "--full", "--json")
		return 0, made.Backup.Stored, err
	}},
	{"basebackup", "`pg_basebackup`", baseBackup},
	{"restore", "restore from `pgha backup`, until the database is there", func(ctx context.Context, c *cluster, primary string) (time.Duration, int64, error) {
		var made api.RestoreCheck
		err := c.system.(*pghaSystem).answer(ctx, primary, &made, "backup", "check", "--now", "--json")
		return made.Duration, made.Size, err
	}},
	{"copy", "the copy of `pg_basebackup` copied back, without a start", func(ctx context.Context, c *cluster, primary string) (time.Duration, int64, error) {
		from, began := c.copied(), time.Now()
		if _, err := c.hosts().Host(primary).RunAs(ctx, "postgres", "/usr/bin/cp", "--archive", "--reflink=never", from, from+"-back"); err != nil {
			return 0, 0, err
		}
		took := time.Since(began)
		size, err := sizeOf(from + "-back")
		// What follows needs the room.
		return took, size, errors.Join(err, os.RemoveAll(from), os.RemoveAll(from+"-back"))
	}},
	{"whole", "`pgha restore --to latest`: the whole cluster, shut meanwhile", putBack()},
	{"discard", "the same with `--discard`, over the data", putBack("--discard")},
}

// quiet is for how long nothing is done, for comparison.
const quiet = 20 * time.Second

// putBack puts the whole cluster back, when the backup has been made that follows the last time.
func putBack(more ...string) func(ctx context.Context, c *cluster, primary string) (time.Duration, int64, error) {
	return func(ctx context.Context, c *cluster, primary string) (time.Duration, int64, error) {
		s := c.system.(*pghaSystem)
		err := testbed.Until(ctx, "a full backup of this history", func() error {
			st, err := s.Status(ctx, primary)
			if err == nil && (st.Backups == nil || st.Backups.LastFull == nil || !st.Backups.LastFull.Started.After(c.restored)) {
				err = errors.New("there is none")
			}
			return err
		})
		if err != nil {
			return 0, 0, err
		}
		began := time.Now()
		_, err = s.Pgha(ctx, primary, append([]string{"restore", "--to", "latest", "--yes"}, more...)...)
		c.restored = time.Now()
		return c.restored.Sub(began), 0, err
	}
}

// answer runs a pgha command on a host and decodes what it prints.
func (s *pghaSystem) answer(ctx context.Context, host string, v any, args ...string) error {
	out, err := s.Pgha(ctx, host, args...)
	if err != nil {
		return err
	}
	if err := json.Unmarshal([]byte(out), v); err != nil {
		return fmt.Errorf("read what pgha %s answers: %w", strings.Join(args, " "), err)
	}
	return nil
}

// copied is where the copy of pg_basebackup is, and store where pgha's are.
func (c *cluster) copied() string { return filepath.Join(c.store(), "basebackup") }
func (c *cluster) store() string  { return filepath.Join(c.dir, "store") }

func baseBackup(ctx context.Context, c *cluster, primary string) (time.Duration, int64, error) {
	servers, err := host.PostgresBinDirs()
	if err != nil || len(servers) == 0 {
		return 0, 0, errors.Join(errNoPostgres, err)
	}
	_, err = c.hosts().Host(primary).RunAs(ctx, "postgres", filepath.Join(servers[0].BinDir, "pg_basebackup"),
		"--host=/run/pgha/postgres", fmt.Sprint("--port=", postgresPort), "--username="+patroni.ReplicationUser, "--checkpoint=fast", "--pgdata="+c.copied())
	if err != nil {
		return 0, 0, err
	}
	size, err := sizeOf(c.copied())
	return 0, size, err
}

// sizeOf is what the files below a directory take.
func sizeOf(dir string) (size int64, err error) {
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

// copyWithin bounds the filling of a database, and its copies, for each GB.
const copyWithin = 10 * time.Minute

// copies has a database copied and put back while clients write.
func (f *field) copies(ctx context.Context, gb int) (all []Grown, err error) {
	if err := f.close(); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, 2*patience+time.Duration(gb)*copyWithin)
	defer cancel()
	c, err := f.bringUp(ctx, "pgha", allHosts)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, f.drop("pgha"), c.discard(), os.RemoveAll(c.store())) }()
	primary, err := c.healthy(ctx)
	if err == nil {
		err = c.prepare(ctx, primary)
	}
	if err == nil {
		// What the filling writes stays on the disk otherwise: a twentieth of that is WAL's.
		_, err = c.system.(*pghaSystem).Pgha(ctx, primary, "config", "set", "postgresql.max_wal_size=1GB", "--yes")
	}
	if err == nil {
		err = c.fill(ctx, primary, gb, mixed)
	}
	if err != nil {
		return nil, err
	}
	uid, gid, _, err := host.LookupUser("postgres")
	if err != nil {
		return nil, err
	}
	if err := errors.Join(os.Mkdir(c.store(), 0o700), os.Chown(c.store(), int(uid), int(gid))); err != nil {
		return nil, fmt.Errorf("make a store: %w", err)
	}
	if _, err := c.system.(*pghaSystem).Pgha(ctx, primary, "backup", "on", "--yes", "file://"+c.store()); err != nil {
		return nil, err
	}
	for _, what := range copies {
		g := Grown{Of: ofBackup, Run: Run{System: c.name, Row: what.name, Date: time.Now().UTC()}, Backup: &Backup{GB: gb}}
		err := c.meanwhile(ctx, primary, &g, func() error {
			began := time.Now()
			took, size, err := what.do(ctx, c, primary)
			if took == 0 {
				took = time.Since(began)
			}
			g.Backup.Took, g.Backup.MB = took.Seconds(), float64(size)/mega
			return err
		})
		if err != nil {
			return nil, fmt.Errorf("%s: %w", what.name, err)
		}
		say("%s: %.1f s, %.0f MB; a write took %.0f ms; %s", what.name, g.Backup.Took, g.Backup.MB, g.Backup.Write, g.Run)
		all = append(all, g)
	}
	return all, nil
}

// meanwhile has clients write while something is done, and judges what they have seen.
func (c *cluster) meanwhile(ctx context.Context, primary string, g *Grown, do func() error) error {
	first := c.ids.Add(1)
	w, err := c.startCrowd(ctx)
	if err != nil {
		return err
	}
	defer w.stop()
	if err := w.served(ctx, false); err != nil {
		return err
	}
	began := w.history.Now()
	if err := do(); err != nil {
		return err
	}
	ended := w.history.Now()
	w.stop()
	have, err := c.rows(ctx, primary, first)
	if err != nil {
		return err
	}
	ops := w.history.Ops()
	g.judge(row{}, primary, ops, have, began, ended)
	var took sample
	for _, op := range ops {
		if op.Outcome == faults.Done && op.Invoke >= began && op.Return <= ended {
			took = append(took, float64(ms(op.Return-op.Invoke)))
		}
	}
	if len(took) > 0 {
		slices.Sort(took)
		g.Backup.Write, g.Backup.Slow = Millis(took.part(0.5)), Millis(took.part(0.99))
	}
	return nil
}

// copied is the page's table of copies.
func (r results) copied() string {
	var b strings.Builder
	for _, what := range copies {
		for _, g := range r.Grown {
			if g.Of != ofBackup || g.Row != what.name {
				continue
			}
			if b.Len() == 0 {
				fmt.Fprintf(&b, "\n| a database of %d GB, while clients write | took | size | a write, median | 99th percentile | no write for | errors |\n|---|--:|--:|--:|--:|--:|--:|\n", g.Backup.GB)
			}
			size := "–"
			if g.Backup.MB > 0 {
				size = whole(g.Backup.MB) + " MB"
			}
			fmt.Fprintf(&b, "| %s | %s s | %s | %s ms | %s ms | %s s | %d |\n", what.title, short(g.Backup.Took), size,
				short(float64(g.Backup.Write)), short(float64(g.Backup.Slow)), seconds(float64(g.Gap)), g.Errors)
		}
	}
	return b.String()
}
