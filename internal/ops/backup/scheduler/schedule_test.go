package scheduler

import (
	"context"
	"errors"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"pgha/api"
	"pgha/internal/base/wal"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/backup/dates"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/ops/backup/settings"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/backuptest"
)

// The retry is delayed, and does not happen while the repository is unreadable.
func TestSchedulerRetriesFailedBackup(t *testing.T) {
	s := &backuptest.Engine{RepoErr: errors.New("the repository does not answer")}
	n, b := newNode(s, -1) // without etcd no backup can be made
	runner := ops.NewRunner(n, nil, b.taker.Operation())
	v := settings.Stored{On: true, Since: time.Now().Add(-time.Hour)}
	var rs repoState
	if b.scheduleRepo(t.Context(), runner, &rs, v); !rs.lastAttempt.IsZero() || rs.status.Problem == "" || !rs.status.Away {
		t.Errorf("with a store that cannot be read: %+v", rs)
	}
	s.RepoErr, rs.lastScan = nil, time.Time{}
	b.scheduleRepo(t.Context(), runner, &rs, v)
	first := rs.lastAttempt
	if first.IsZero() || rs.status.Away || rs.status.Problem != rs.lastFailure || rs.lastFailure == "" {
		t.Fatalf("no backup was tried: %+v", rs)
	}
	if b.scheduleRepo(t.Context(), runner, &rs, v); !rs.lastAttempt.Equal(first) {
		t.Error("it is tried again at once")
	}
	rs.lastAttempt = first.Add(-maxRetryDelay)
	if b.scheduleRepo(t.Context(), runner, &rs, v); rs.lastAttempt.Before(first) {
		t.Error("it is not tried again")
	}
}

// A completed backup is no longer due, even if its status is published late.
func TestSchedulerDoesNotRepeatBackup(t *testing.T) {
	s := &backuptest.Engine{}
	_, b := newNode(s, -1)
	run := func(context.Context, *node.Node, *ops.Run, api.BackupRequest) (none api.BackupResult, err error) {
		s.Count++
		s.Backups = append(s.Backups, pgbackrest.Backup{Label: "one", Repo: 3, Full: true, Start: time.Now().Add(time.Second)})
		return none, nil
	}
	runner := ops.NewRunner(b.n, nil, ops.Implement(api.OpBackupNow, 0, nil, run))
	v := settings.Stored{On: true, Since: time.Now().Add(-time.Hour)}
	var rs repoState
	b.scheduleRepo(t.Context(), runner, &rs, v)
	rs.lastAttempt = rs.lastAttempt.Add(-2 * maxRetryDelay)
	if b.scheduleRepo(t.Context(), runner, &rs, v); s.Count != 1 || rs.lastFailure != "" {
		t.Errorf("%d backups were made, want one: %+v", s.Count, rs)
	}
}

// restoredAt triggers an immediate full backup after a total loss.
func TestRestoredAt(t *testing.T) {
	now := time.Now().Truncate(time.Second)
	s := &backuptest.Engine{}
	n, b := newNode(s, -1)
	for _, tc := range []struct {
		state config.State
		want  time.Time
	}{
		{config.State{CreatedAt: now}, time.Time{}},
		{config.State{CreatedAt: now, Restored: true}, now},
		{config.State{CreatedAt: now, Restored: true, Adopted: "/a copy"}, time.Time{}},
	} {
		if n.State = tc.state; !b.restoredAt().Equal(tc.want) {
			t.Errorf("%+v: %s", tc.state, b.restoredAt())
		}
	}
}

// fakeArchiveEngine is a Engine with a WAL archive.
type fakeArchiveEngine struct {
	*backuptest.Engine
	wal pgbackrest.Archive
}

func (e fakeArchiveEngine) Archive(context.Context, int, string) (pgbackrest.Archive, error) {
	return e.wal, nil
}

// The PITR window starts after the last gap, even if a full backup has closed it.
func TestRestorablePeriodStart(t *testing.T) {
	start := time.Date(2026, 12, 1, 2, 0, 0, 0, time.UTC)
	segment := func(file uint32) wal.Segment { return wal.Segment{Timeline: 1, File: file} }
	newBackup := func(archive string, file uint32, full bool) pgbackrest.Backup { // one file each hour
		at := start.Add(time.Duration(file) * time.Hour)
		return pgbackrest.Backup{Repo: 3, Archive: archive, Full: full, Start: at, Stop: at, From: segment(file), To: segment(file)}
	}
	three := []pgbackrest.Backup{newBackup("15-1", 1, true), newBackup("15-1", 4, false),
		newBackup("15-1", 6, true), newBackup("15-1", 8, false)}
	for _, tc := range []struct {
		name        string
		backups     []pgbackrest.Backup
		missingFile uint32
		from        uint32 // the hour of the backup
		gaps        int
	}{
		{"all is there", three, 0, 1, 0},
		{"WAL was lost before the last full backup", three, 5, 6, 0},
		{"WAL was lost after it", three, 9, 1, 1},
		{"it was lost while an incremental one was the last", three, 7, 1, 1},
		{"another major version ran in between",
			[]pgbackrest.Backup{newBackup("15-1", 1, true), newBackup("17-2", 3, true), newBackup("15-3", 6, true)}, 0, 6, 0},
	} {
		l := fakeArchiveEngine{&backuptest.Engine{Backups: tc.backups}, pgbackrest.Archive{Segments: map[wal.Segment]time.Time{}}}
		for file := uint32(1); file <= 10; file++ {
			if file != tc.missingFile {
				l.wal.Segments[segment(file)] = start
			}
		}
		_, b := newNode(l.Engine, -1)
		b.repos.Engine = func() (repository.Engine, int) { return l, 3 }
		var rs repoState
		b.scanRepo(t.Context(), &rs, settings.Stored{On: true})
		b.scanRepo(t.Context(), &rs, settings.Stored{On: true}) // the second scan confirms a gap
		if want := start.Add(time.Duration(tc.from)*time.Hour + time.Second); !rs.status.From.Equal(want) ||
			len(rs.status.Gaps) != tc.gaps {
			t.Errorf("%s: from %s, want %s; gaps: %v", tc.name, rs.status.From, want, rs.status.Gaps)
		}
	}
}

// Each case needs exactly one backup within an hour in which none is scheduled.
func TestSchedulerRecoversFromWrongDates(t *testing.T) {
	for name, tc := range map[string]struct {
		backup, restore time.Duration // their dates, from now
		step, wantFull  bool
	}{
		"a backup in the future":  {backup: 20 * dates.Day, restore: -30 * dates.Day, wantFull: true},
		"a backup in the past":    {backup: -20 * dates.Day, restore: -30 * dates.Day, wantFull: true},
		"a restore in the future": {backup: -time.Minute, restore: 30 * time.Minute, wantFull: true},
		"a step of the clock":     {backup: -time.Minute, restore: -30 * dates.Day, step: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			engine := &backuptest.Engine{}
			add := func(full bool, at time.Time) {
				engine.Backups = append(engine.Backups,
					pgbackrest.Backup{Label: strconv.Itoa(len(engine.Backups)), Repo: repository.External, Full: full, Start: at, Stop: at})
			}
			add(true, time.Now().Add(tc.backup))
			n, b := newNode(engine, -1)
			n.SetWorld(node.World{Members: n.World().Members, RestoredAt: time.Now().Add(tc.restore)})
			run := func(_ context.Context, _ *node.Node, _ *ops.Run, req api.BackupRequest) (api.BackupResult, error) {
				add(req.Full, time.Now())
				return api.BackupResult{}, nil
			}
			runner := ops.NewRunner(n, nil, ops.Implement(api.OpBackupNow, 0, nil, run))
			v := settings.Stored{On: true, Settings: settings.Settings{At: time.Now().Add(12 * time.Hour).Format("15:04")}}
			var rs repoState
			if tc.step {
				rs.noteClockStep()
			}
			for range 60 {
				b.scheduleRepo(t.Context(), runner, &rs, v)
				time.Sleep(time.Minute)
			}
			if len(engine.Backups) != 2 || engine.Backups[1].Full != tc.wantFull {
				t.Errorf("%s: %+v", name, engine.Backups)
			}
		})
	}
}
