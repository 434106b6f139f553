package otherwriter

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/internal/base/wal"
	"pgha/internal/gate"
	"pgha/internal/node"
	"pgha/internal/node/selffence"
	"pgha/internal/ops/backup/recoverybundle"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/ops/backup/settings"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/backuptest"
	"pgha/tests/kit/errtest"
	"pgha/tests/kit/must"
	"pgha/tests/kit/testetcd"
)

// sharedRepo is an external repository to which another cluster may have written.
type sharedRepo struct {
	backuptest.Attacher
	backups     *backuptest.Engine
	read        backuptest.ArchiveRead
	conflicting string // the name of a WAL file
	compareErr  error
}

func (r *sharedRepo) Archive(ctx context.Context, repo int, archive string) (pgbackrest.Archive, error) {
	if repo != repository.External || archive != backuptest.TestArchive {
		return pgbackrest.Archive{}, nil
	}
	return r.read(ctx)
}

func (r *sharedRepo) Conflicts(_ context.Context, repo int, archive, file string) (bool, error) {
	if _, err := os.Stat(file); err != nil {
		return false, err
	}
	return repo == repository.External && archive == backuptest.TestArchive && filepath.Base(file) == r.conflicting, r.compareErr
}

// rivalCase is a primary of generation 1 on timeline 2, whose repository names a later generation.
type rivalCase struct {
	*Detector
	repo  *sharedRepo
	later selffence.Generation
}

const firstWAL, secondWAL = "000000020000000000000001", "000000020000000000000002"

func newRivalCase(t *testing.T) *rivalCase {
	t.Helper()
	generation := uint64(1)
	m := newDetector(&generation)
	m.n.Config.Postgres.DataDir = t.TempDir()
	m.settings.Set(settings.Stored{On: true, Settings: settings.Settings{Store: "file:///mnt/store"}})
	backups := &backuptest.Engine{Backups: backuptest.OnFirstTimeline("F1 F2")}
	backups.Backups[0].Archive = "14-1"
	c := &rivalCase{
		Detector: m, later: selffence.Generation{Number: 2, ID: t.Name(), By: "copy", At: time.Now().Add(-time.Hour)},
		repo: &sharedRepo{Attacher: backuptest.Attacher{Engine: backups, Files: map[string][]byte{}}, backups: backups},
	}
	m.repos.Engine = func() (repository.Engine, int) { return c.repo, repository.External }
	c.repo.read = backuptest.ReadAtOnce(c.archivedAround(2, time.Minute))
	must.Succeed(t, os.MkdirAll(c.walPath("archive_status"), 0o700))
	must.Succeed(t, os.WriteFile(c.walPath(firstWAL), nil, 0o600))
	must.Succeed(t, os.WriteFile(c.walPath(secondWAL), nil, 0o600))
	return c
}

func (c *rivalCase) walPath(name string) string {
	return filepath.Join(c.n.Config.Postgres.DataDir, "pg_wal", name)
}

// archivedAround returns an archive with a file at this distance before the later generation began, and one after it.
func (c *rivalCase) archivedAround(timeline uint32, distance time.Duration) pgbackrest.Archive {
	return pgbackrest.Archive{Segments: map[wal.Segment]time.Time{
		{Timeline: timeline, File: 1}: c.later.At.Add(-distance), {Timeline: timeline, File: 2}: c.later.At.Add(distance),
	}}
}

func (c *rivalCase) has(code api.Code) bool { return c.n.Conditions().Has(code) }

// failingKV refuses reads or writes.
type failingKV struct {
	clientv3.KV
	getErr, putErr error
}

func (f failingKV) Get(context.Context, string, ...clientv3.OpOption) (*clientv3.GetResponse, error) {
	if f.getErr != nil {
		return nil, f.getErr
	}
	return &clientv3.GetResponse{}, nil
}

func (f failingKV) Put(context.Context, string, string, ...clientv3.OpOption) (*clientv3.PutResponse, error) {
	return nil, f.putErr
}

func (c *rivalCase) useKV(kv failingKV) { c.n.SetEtcd(&clientv3.Client{KV: kv}, nil) }

func TestIsRival(t *testing.T) {
	for _, tc := range []struct {
		name   string
		change func(*rivalCase)
		want   bool
		fail   string
	}{
		{"the cluster kept archiving", func(*rivalCase) {}, true, ""},
		{"it paused", func(c *rivalCase) { c.repo.read = backuptest.ReadAtOnce(c.archivedAround(2, 10*time.Minute)) }, false, ""},
		{"only the other one archived",
			func(c *rivalCase) { c.repo.read = backuptest.ReadAtOnce(c.archivedAround(3, time.Minute)) }, false, ""},
		{"it has archived nothing since", func(c *rivalCase) {
			last := map[wal.Segment]time.Time{{Timeline: 2}: c.later.At.Add(-time.Minute)}
			c.repo.read = backuptest.ReadAtOnce(pgbackrest.Archive{Segments: last})
		}, false, ""},
		{"a takeover needs no check", func(c *rivalCase) { c.later.TookOver, c.repo.read = true, backuptest.FailToRead }, false, ""},
		{"nor does a detached copy", func(c *rivalCase) { c.later.Detached, c.repo.read = true, backuptest.FailToRead }, false, ""},
		{"a long list of WAL", func(c *rivalCase) { c.repo.read = backuptest.ReadForAnHour(c.archivedAround(2, time.Minute)) }, true, ""},
		{"a stuck list", func(c *rivalCase) { c.repo.read = backuptest.ReadForever }, false, "no progress"},
		{"a failed list", func(c *rivalCase) { c.repo.read = backuptest.FailToRead }, false, "no answer"},
		{"an unreadable repository", func(c *rivalCase) { c.repo.backups.RepoErr = backuptest.ErrNoAnswer }, false, "no answer"},
		{"no backup", func(c *rivalCase) { c.repo.backups.Backups = nil }, false, "has no backup"},
		{"no local WAL", func(c *rivalCase) { c.n.Config.Postgres.DataDir += "/missing" }, false, "no readable WAL"},
		{"no etcd", func(c *rivalCase) { c.n.SetEtcd(nil, nil) }, false, "not ready"},
		{"a failed read of etcd", func(c *rivalCase) { c.useKV(failingKV{getErr: backuptest.ErrNoAnswer}) }, false, "no answer"},
		{"a failed write to etcd", func(c *rivalCase) { c.useKV(failingKV{putErr: backuptest.ErrNoAnswer}) }, true, "no answer"},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := newRivalCase(t)
			c.useKV(failingKV{})
			tc.change(c)
			got, err := c.isRival(t.Context(), c.repo, c.later)
			errtest.Check(t, tc.name, err, tc.fail)
			if got != tc.want {
				t.Errorf("%s: got %t", tc.name, got)
			}
		})
	}
}

func TestIsRivalNeedsListOfWAL(t *testing.T) {
	c := newRivalCase(t)
	if got, err := c.isRival(t.Context(), c.repo.Attacher, c.later); got || err != nil {
		t.Errorf("got %t, %v", got, err)
	}
}

func TestRivalStaysKnownAfterItsWALExpires(t *testing.T) {
	c := newRivalCase(t)
	c.n.SetEtcd(testetcd.New(t), nil)
	other := c.later
	other.ID = "other"
	keptArchiving, expired := c.repo.read, backuptest.ReadAtOnce(pgbackrest.Archive{})
	for i, step := range []struct {
		generation selffence.Generation
		read       backuptest.ArchiveRead
		want       bool
	}{{other, expired, false}, {c.later, keptArchiving, true}, {c.later, expired, true}, {other, expired, false}} {
		c.repo.read = step.read
		if got, err := c.isRival(t.Context(), c.repo, step.generation); got != step.want || err != nil {
			t.Errorf("step %d: got %t, %v", i, got, err)
		}
	}
}

// To observe a later generation stops the cluster.
func TestUncheckedGenerationChangesNothing(t *testing.T) {
	c := newRivalCase(t)
	c.useKV(failingKV{})
	bundle, err := c.bundles.Seal(t.Context(), c.later)
	must.Succeed(t, err)
	c.repo.Files[recoverybundle.FileName("copy", c.later)] = bundle
	for _, step := range []struct {
		name         string
		read         backuptest.ArchiveRead
		fail         string
		alarm, stops bool
	}{
		{"a rival", c.repo.read, "", true, false},
		{"no answer", backuptest.FailToRead, "could not check whether generation 2, which copy began, replaces this cluster", true, false},
		{"a successor", backuptest.ReadAtOnce(pgbackrest.Archive{}), "", false, true},
	} {
		stops := false
		c.observeGeneration = func(selffence.Generation) bool {
			stops = true
			return false
		}
		c.repo.read = step.read
		_, err := c.observeBundles(t.Context(), c.repo, nil)
		errtest.Check(t, step.name, err, step.fail)
		alarm := strings.Contains(strings.Join(c.n.ProblemsOf(api.CodeRivalGeneration), ""), "copy or a copy of it began generation 2")
		if stops != step.stops || alarm != step.alarm {
			t.Errorf("%s: the cluster stops: %t; its conditions are %v", step.name, stops, c.n.Conditions())
		}
	}
}

// queueWAL lets both WAL files wait for the archiver.
func (c *rivalCase) queueWAL(t *testing.T, waited time.Duration) {
	t.Helper()
	for _, name := range []string{firstWAL, secondWAL} {
		path := c.walPath("archive_status/" + name + ".ready")
		must.Succeed(t, os.WriteFile(path, nil, 0o600))
		must.Succeed(t, os.Chtimes(path, time.Time{}, time.Now().Add(-waited)))
	}
}

func TestConflictJob(t *testing.T) {
	removeWAL := func(c *rivalCase, name string) { must.Succeed(t, os.RemoveAll(c.walPath(name))) }
	const raises, clears, keeps = "raises", "clears", "keeps"
	for _, tc := range []struct {
		name   string
		change func(*rivalCase)
		want   string
	}{
		{"the oldest file conflicts", func(*rivalCase) {}, raises},
		{"only a later file does", func(c *rivalCase) { c.repo.conflicting = secondWAL }, clears},
		{"the file has just become ready", func(c *rivalCase) { c.queueWAL(t, -time.Hour) }, clears},
		{"no file waits", func(c *rivalCase) {
			removeWAL(c, "archive_status/"+firstWAL+".ready")
			removeWAL(c, "archive_status/"+secondWAL+".ready")
		}, clears},
		{"the backlog is unreadable", func(c *rivalCase) { removeWAL(c, "archive_status") }, keeps},
		{"the file has just been archived", func(c *rivalCase) {
			must.Succeed(t, os.Symlink("gone", c.walPath("archive_status/000000020000000000000000.ready")))
		}, keeps},
		{"the repository is not configured",
			func(c *rivalCase) { c.repos.Engine = func() (repository.Engine, int) { return nil, 0 } }, keeps},
		{"it is unreadable", func(c *rivalCase) { c.repo.backups.RepoErr = backuptest.ErrNoAnswer }, keeps},
		{"the comparison fails", func(c *rivalCase) { c.repo.compareErr = backuptest.ErrNoAnswer }, keeps},
	} {
		for _, before := range []error{nil, errors.New("an earlier conflict")} {
			c := newRivalCase(t)
			c.repo.conflicting = firstWAL
			c.queueWAL(t, conflictDelay)
			c.n.Problem(api.CodeArchiveConflict, before)
			tc.change(c)
			must.Succeed(t, c.ConflictJob().Run(t.Context()))
			if got := c.has(api.CodeArchiveConflict); got != (tc.want == raises || tc.want == keeps && before != nil) {
				t.Errorf("%s: after %v, the alarm is %t", tc.name, before, got)
			}
		}
	}
}

func TestConflictJobRunsOnPrimaryWithExternalRepository(t *testing.T) {
	external := settings.Settings{Store: "file:///mnt/store"}
	for _, tc := range []struct {
		settings            settings.Stored
		admitsWriters, want bool
	}{
		{settings.Stored{On: true, Settings: external}, true, true}, {settings.Stored{On: true, Settings: external}, false, false},
		{settings.Stored{Settings: external}, true, false}, {settings.Stored{On: true}, true, false},
	} {
		deps := node.Deps{Gate: func() gate.Status { return gate.Status{Self: tc.admitsWriters, State: gate.Open} }}
		m := newDetector(new(uint64(1)))
		m.n.Attach(deps)
		m.settings.Set(tc.settings)
		if m.ConflictJob().While() != tc.want {
			t.Errorf("%+v", tc)
		}
	}
}

func TestFormerPrimaryClearsItsAlarms(t *testing.T) {
	c := newRivalCase(t)
	c.reportRival(&c.later)
	c.n.Problem(api.CodeArchiveConflict, backuptest.ErrNoAnswer)
	c.ConflictJob().Stop()
	if left := c.n.Conditions(); len(left) > 0 {
		t.Errorf("the conditions are %v", left)
	}
}
