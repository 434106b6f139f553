package backup

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/internal/gate"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/node/selffence"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/must"
	"pgha/tests/kit/testetcd"
)

// sharedRepo is an external repository to which another cluster may have written.
type sharedRepo struct {
	fakeAttacher
	backups     *fakeEngine
	read        archiveRead
	conflicting string // the name of a WAL file
	compareErr  error
}

func (r *sharedRepo) Archive(ctx context.Context, repo int, archive string) (pgbackrest.Archive, error) {
	if repo != externalRepo || archive != testArchive {
		return pgbackrest.Archive{}, nil
	}
	return r.read(ctx)
}

func (r *sharedRepo) Conflicts(_ context.Context, repo int, archive, file string) (bool, error) {
	if _, err := os.Stat(file); err != nil {
		return false, err
	}
	return repo == externalRepo && archive == testArchive && filepath.Base(file) == r.conflicting, r.compareErr
}

// rivalCase is a primary of generation 1 on timeline 2, whose repository names a later generation.
type rivalCase struct {
	*Manager
	repo  *sharedRepo
	later selffence.Generation
}

const firstWAL, secondWAL = "000000020000000000000001", "000000020000000000000002"

func newRivalCase(t *testing.T) *rivalCase {
	t.Helper()
	state, generation := "", uint64(1)
	m, _ := bundleWriter(t, &state, &generation)
	m.n.Config.Postgres.DataDir = t.TempDir()
	m.settings.set(storedSettings{On: true, Settings: Settings{Store: "file:///mnt/store"}})
	backups := &fakeEngine{backups: onFirstTimeline("F1 F2")}
	backups.backups[0].Archive = "14-1"
	c := &rivalCase{
		Manager: m, later: selffence.Generation{Number: 2, ID: t.Name(), By: "copy", At: time.Now().Add(-time.Hour)},
		repo: &sharedRepo{fakeAttacher: fakeAttacher{backups, map[string][]byte{}}, backups: backups},
	}
	m.deps.Engine = func() (Engine, int) { return c.repo, externalRepo }
	c.repo.read = readAtOnce(c.archivedAround(2, time.Minute))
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
	return pgbackrest.Archive{Segments: map[pgbackrest.Segment]time.Time{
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
		{"it paused", func(c *rivalCase) { c.repo.read = readAtOnce(c.archivedAround(2, 10*time.Minute)) }, false, ""},
		{"only the other one archived", func(c *rivalCase) { c.repo.read = readAtOnce(c.archivedAround(3, time.Minute)) }, false, ""},
		{"it has archived nothing since", func(c *rivalCase) {
			last := map[pgbackrest.Segment]time.Time{{Timeline: 2}: c.later.At.Add(-time.Minute)}
			c.repo.read = readAtOnce(pgbackrest.Archive{Segments: last})
		}, false, ""},
		{"a takeover needs no check", func(c *rivalCase) { c.later.TookOver, c.repo.read = true, failToRead }, false, ""},
		{"nor does a detached copy", func(c *rivalCase) { c.later.Detached, c.repo.read = true, failToRead }, false, ""},
		{"a long list of WAL", func(c *rivalCase) { c.repo.read = readForAnHour(c.archivedAround(2, time.Minute)) }, true, ""},
		{"a stuck list", func(c *rivalCase) { c.repo.read = readForever }, false, "no progress"},
		{"a failed list", func(c *rivalCase) { c.repo.read = failToRead }, false, "no answer"},
		{"an unreadable repository", func(c *rivalCase) { c.repo.backups.repoErr = errNoAnswer }, false, "no answer"},
		{"no backup", func(c *rivalCase) { c.repo.backups.backups = nil }, false, "has no backup"},
		{"no local WAL", func(c *rivalCase) { c.n.Config.Postgres.DataDir += "/missing" }, false, "no readable WAL"},
		{"no etcd", func(c *rivalCase) { c.n.SetEtcd(nil, nil) }, false, "not ready"},
		{"a failed read of etcd", func(c *rivalCase) { c.useKV(failingKV{getErr: errNoAnswer}) }, false, "no answer"},
		{"a failed write to etcd", func(c *rivalCase) { c.useKV(failingKV{putErr: errNoAnswer}) }, true, "no answer"},
	} {
		synctest.Test(t, func(t *testing.T) {
			c := newRivalCase(t)
			c.useKV(failingKV{})
			tc.change(c)
			got, err := c.isRival(t.Context(), c.repo, c.later)
			checkError(t, tc.name, err, tc.fail)
			if got != tc.want {
				t.Errorf("%s: got %t", tc.name, got)
			}
		})
	}
}

func TestIsRivalNeedsListOfWAL(t *testing.T) {
	c := newRivalCase(t)
	if got, err := c.isRival(t.Context(), c.repo.fakeAttacher, c.later); got || err != nil {
		t.Errorf("got %t, %v", got, err)
	}
}

func TestRivalStaysKnownAfterItsWALExpires(t *testing.T) {
	c := newRivalCase(t)
	c.n.SetEtcd(testetcd.New(t), nil)
	other := c.later
	other.ID = "other"
	keptArchiving, expired := c.repo.read, readAtOnce(pgbackrest.Archive{})
	for i, step := range []struct {
		generation selffence.Generation
		read       archiveRead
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
	bundle, err := c.sealBundle(t.Context(), c.later)
	must.Succeed(t, err)
	c.repo.files[bundleName("copy", c.later)] = bundle
	for _, step := range []struct {
		name         string
		read         archiveRead
		fail         string
		alarm, stops bool
	}{
		{"a rival", c.repo.read, "", true, false},
		{"no answer", failToRead, "could not check whether generation 2, which copy began, replaces this cluster", true, false},
		{"a successor", readAtOnce(pgbackrest.Archive{}), "", false, true},
	} {
		stops := false
		c.deps.ObserveGeneration = func(selffence.Generation) bool {
			stops = true
			return false
		}
		c.repo.read = step.read
		_, err := c.observeBundles(t.Context(), c.repo, nil)
		checkError(t, step.name, err, step.fail)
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
		{"the repository is not configured", func(c *rivalCase) { c.deps.Engine = func() (Engine, int) { return nil, 0 } }, keeps},
		{"it is unreadable", func(c *rivalCase) { c.repo.backups.repoErr = errNoAnswer }, keeps},
		{"the comparison fails", func(c *rivalCase) { c.repo.compareErr = errNoAnswer }, keeps},
	} {
		for _, before := range []error{nil, errors.New("an earlier conflict")} {
			c := newRivalCase(t)
			c.repo.conflicting = firstWAL
			c.queueWAL(t, conflictDelay)
			c.n.Problem(api.CodeArchiveConflict, before)
			tc.change(c)
			must.Succeed(t, c.conflictJob().Run(t.Context()))
			if got := c.has(api.CodeArchiveConflict); got != (tc.want == raises || tc.want == keeps && before != nil) {
				t.Errorf("%s: after %v, the alarm is %t", tc.name, before, got)
			}
		}
	}
}

func TestConflictJobRunsOnPrimaryWithExternalRepository(t *testing.T) {
	external := Settings{Store: "file:///mnt/store"}
	for _, tc := range []struct {
		settings        storedSettings
		isPrimary, want bool
	}{
		{storedSettings{On: true, Settings: external}, true, true}, {storedSettings{On: true, Settings: external}, false, false},
		{storedSettings{Settings: external}, true, false}, {storedSettings{On: true}, true, false},
	} {
		deps := node.Deps{Gate: func() gate.Status { return gate.Status{Self: tc.isPrimary, State: gate.Open} }}
		m := New(node.New(config.Paths{}, config.File{Name: "n1"}, config.State{}, slog.New(slog.DiscardHandler), deps), Deps{})
		m.settings.set(tc.settings)
		if m.conflictJob().While() != tc.want {
			t.Errorf("%+v", tc)
		}
	}
}

func TestFormerPrimaryClearsItsAlarms(t *testing.T) {
	c := newRivalCase(t)
	c.reportRival(&c.later)
	c.n.Problem(api.CodeArchiveConflict, errNoAnswer)
	c.conflictJob().Stop()
	if left := c.n.Conditions(); len(left) > 0 {
		t.Errorf("the conditions are %v", left)
	}
}
