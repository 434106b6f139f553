package take

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pgha/internal/base/diskuse"
	"pgha/internal/node"
	"pgha/internal/ops/backup/deletion"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/backuptest"
	"pgha/tests/kit/errtest"
	"pgha/tests/kit/must"
)

// fillingEngine leaves a partial backup in dir, and has the disk guard give it up.
type fillingEngine struct {
	*backuptest.Engine
	m   *Taker
	dir string
}

func (e fillingEngine) Backup(ctx context.Context, _ int, _ bool, _ pgbackrest.Progress) error {
	if err := os.MkdirAll(e.dir, 0o700); err != nil {
		return err
	}
	e.m.deleter.ReclaimSpace(ctx, func() deletion.Facts {
		fullDisk := deletion.Pressure{Space: diskuse.Space{Total: 10 * backuptest.GB}}
		return deletion.Facts{RepoDisk: fullDisk, RepoScratch: e.m.deleter.ScratchOnRepoDisk()}
	})
	<-ctx.Done()
	return ctx.Err()
}

func TestGivenUpBackupLeavesNoFiles(t *testing.T) {
	n, m := newNode(nil, -1)
	n.Paths.Lib = t.TempDir()
	dir := filepath.Join(repository.LocalDir(n), "backup", pgbackrest.Stanza, "20260103-020000F")
	engine := fillingEngine{&backuptest.Engine{Backups: backuptest.ParseBackups("F1 F2")}, m, dir}
	m.repos.Engine = func() (repository.Engine, int) { return engine, repository.External }
	_, err := m.TakeBackup(t.Context(), Request{Full: true})
	errtest.Check(t, "the backup", err, "was given up")
	if _, err := os.Stat(dir); err == nil || len(engine.Backups) != 2 || len(n.Claims()) > 0 {
		t.Errorf("its directory: %v, backups %+v, claims %v", err, engine.Backups, n.Claims())
	}
}

// A daemon that starts without a quorum knows of no suspect backup and of no unfinished restore.
func TestUnreadStateKeepsBackups(t *testing.T) {
	engine := &backuptest.Engine{Backups: backuptest.ParseBackups("F1 F2 F3")}
	n, m := newNode(engine, 0)
	m.repos.FreeSpace = func() int64 { return backuptest.GB }
	fresh := n.World()
	n.SetWorld(node.World{})
	m.deleter.ReclaimSpace(t.Context(), func() deletion.Facts { return deletion.Facts{Shortfall: 1} })
	_, err := m.TakeBackup(t.Context(), Request{Full: true})
	errtest.Check(t, "a backup that lacks room", err, "could not check")
	if len(engine.Backups) != 3 {
		t.Errorf("the backups are %+v", engine.Backups)
	}
	n.SetWorld(fresh)
	_, err = m.TakeBackup(t.Context(), Request{Full: true})
	errtest.Check(t, "the same backup with a quorum", err, "")
}

func TestUnmeasuredWALKeepsBackups(t *testing.T) {
	engine := &backuptest.Engine{Backups: backuptest.ParseBackups("F1 F2 F3")}
	n, m := newNode(engine, backuptest.GB)
	var log strings.Builder
	n.Paths.Lib, n.Log = t.TempDir(), slog.New(slog.NewTextHandler(&log, nil))
	must.Succeed(t, os.WriteFile(n.Paths.Backup(), nil, 0o600)) // no path below it can be read
	reclaim := func() bool {
		return m.deleter.ReclaimSpace(t.Context(), func() deletion.Facts { return deletion.Facts{Shortfall: 1} })
	}
	_, err := m.TakeBackup(t.Context(), Request{Full: true})
	errtest.Check(t, "a backup that lacks room", err, "could not check whether they are still needed: measure the archived WAL")
	for range 2 {
		if reclaim() || len(engine.Backups) != 3 {
			t.Errorf("the backups are %+v", engine.Backups)
		}
	}
	if strings.Count(log.String(), "pgha cannot free it: older backups are kept, because pgha could not check") != 1 {
		t.Errorf("the events are:\n%s", &log)
	}
	must.Succeed(t, os.Remove(n.Paths.Backup()))
	if !reclaim() {
		t.Error("nothing is deleted from a readable repository")
	}
}
