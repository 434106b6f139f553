package deletion

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pgha/api"
	"pgha/internal/model/clocks"
	"pgha/internal/node"
	"pgha/internal/ops/backup/dates"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/ops/backup/settings"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/backuptest"
	"pgha/tests/kit/errtest"
)

// outlineEngine has the backups of repository 1, and reads the archives of repositories 1 and 2. Its archives of other major versions
// have evidence against F3.
type outlineEngine struct {
	repository.Engine
	own, other backuptest.ArchiveRead
	ownReads   int
	deleted    []string
}

func (e *outlineEngine) ArchiveOutline(ctx context.Context, repo int, archive string) (pgbackrest.Archive, error) {
	switch {
	case repo != 1:
		return e.other(ctx)
	case archive != backuptest.TestArchive:
		return pgbackrest.Archive{Evidence: pgbackrest.Evidence{{Cause: pgbackrest.DamagedBackup, Label: "F3", StopLSN: 30}}}, nil
	}
	e.ownReads++
	return e.own(ctx)
}

func (e *outlineEngine) Remove(_ context.Context, _ int, label string) error {
	e.deleted = append(e.deleted, label)
	return nil
}

// deleteForSpace deletes as many backups as it may.
func deleteForSpace(ctx context.Context, m *Deleter, engine *outlineEngine, backups []pgbackrest.Backup) (deleted string, err error) {
	m.n.Config.Postgres.BinDir = "/usr/lib/postgresql/15/bin"
	for i := range backups {
		backups[i].Repo = 1
	}
	for count := int64(len(backups)); count > 0 && err == nil && len(engine.deleted) == 0; count-- {
		engine.ownReads = 0
		_, _, err = m.applyDeletion(ctx, engine, backups, func() Facts { return Facts{Shortfall: count * gb} })
	}
	return strings.Join(engine.deleted, " "), err
}

func worldOnTimeline(timeline int) node.World {
	members := []patroni.MemberKey{{Name: "n1", Timeline: timeline}}
	return node.World{ViewFresh: true, View: patroni.ClusterView{Leader: "n1", Members: members}}
}

func TestUnfinishedCheckKeepsBackups(t *testing.T) {
	var empty pgbackrest.Archive
	suspect := pgbackrest.Archive{Evidence: pgbackrest.Evidence{{Cause: pgbackrest.DamagedBackup, Label: "F3", StopLSN: 30}}}
	const unchecked = "older backups are kept, because pgha could not check whether they are still needed: "
	for _, tc := range []struct {
		name          string
		stateAge      time.Duration // 0: fresh
		read          backuptest.ArchiveRead
		deleted, fail string
	}{
		{"all is known", 0, backuptest.ReadAtOnce(empty), "F1 F2", ""},
		{"only the repository has the evidence", 0, backuptest.ReadAtOnce(suspect), "F1", ""},
		{"a slow repository", 0, backuptest.ReadForAnHour(suspect), "F1", ""},
		{"a stuck repository", 0, backuptest.ReadForever, "", unchecked + "read the repository: no progress"},
		{"an unreadable repository", 0, backuptest.FailToRead, "", unchecked + "read the repository: no answer"},
		{"one read of etcd has failed", time.Second, backuptest.ReadAtOnce(empty), "F1 F2", ""},
		{"there is no quorum", maxStateAge, backuptest.ReadAtOnce(empty), "", unchecked + "this node cannot read the cluster's state"},
	} {
		synctest.Test(t, func(t *testing.T) {
			n, m := newNode(nil, -1)
			if tc.stateAge > 0 {
				n.SetWorld(node.World{ViewReadAt: time.Now().Add(-tc.stateAge)})
			}
			engine := &outlineEngine{own: tc.read}
			deleted, err := deleteForSpace(t.Context(), m, engine, backuptest.OnFirstTimeline("F1 F2 F3"))
			errtest.Check(t, tc.name, err, tc.fail)
			if deleted != tc.deleted || engine.ownReads > 1 {
				t.Errorf("%s: deleted %q after %d reads, want %q", tc.name, deleted, engine.ownReads, tc.deleted)
			}
		})
	}
}

func TestDamagedEvidenceDelaysExpiry(t *testing.T) {
	byAge := Facts{Retention: dates.Day, Now: onDay(9), Clock: clocks.Verdict{State: clocks.Confirmed}}
	for _, tc := range []struct {
		name, backups string
		reason        Facts
		deleted, fail string
	}{
		{"it may be about the newest backup", "F1 F2 F3 I5", byAge, "", "they expire after pgha backup now --full"},
		{"a full backup has followed", "F1 F2 F3 F5", byAge, "F1 F2", ""},
		{"that backup lacks room", "F1 F2 F3", Facts{Shortfall: gb}, "F1", ""},
	} {
		_, m := newNode(nil, -1)
		backups := backuptest.OnFirstTimeline(tc.backups)
		for i := range backups {
			backups[i].Repo = 1
		}
		engine := &outlineEngine{
			own:   backuptest.ReadAtOnce(pgbackrest.Archive{LostEvidence: onDay(4)}),
			other: backuptest.ReadAtOnce(pgbackrest.Archive{}),
		}
		_, _, err := m.applyDeletion(t.Context(), engine, backups, func() Facts { return tc.reason })
		errtest.Check(t, tc.name, err, tc.fail)
		if deleted := strings.Join(engine.deleted, " "); deleted != tc.deleted {
			t.Errorf("%s: deleted %q, want %q", tc.name, deleted, tc.deleted)
		}
	}
}

func TestDeletionReadsEveryArchive(t *testing.T) {
	for _, tc := range []struct {
		name     string
		archives [3]string
		timeline int
		deleted  string
	}{
		{"an earlier archive has evidence", [3]string{"14-1", backuptest.TestArchive, backuptest.TestArchive}, 1, "F1"},
		{"a later one has", [3]string{backuptest.TestArchive, "17-2", backuptest.TestArchive}, 1, ""},
		{"a backup has no archive", [3]string{"", backuptest.TestArchive, backuptest.TestArchive}, 1, "F1 F2"},
		{"an upgrade was rolled back", [3]string{backuptest.TestArchive, "17-2", "17-2"}, 1, ""},
		{"an upgrade has no backup yet", [3]string{"14-1", "14-1", "14-1"}, 2, "F1"},
	} {
		n, m := newNode(nil, -1)
		n.SetWorld(worldOnTimeline(tc.timeline))
		m.settings.Set(settings.Stored{Disks: [settings.LocalRepoCount]string{"n1", "n2"}})
		backups := backuptest.OnFirstTimeline("F1 F2 F3")
		for i, archive := range tc.archives {
			backups[i].Archive = archive
		}
		deleted, err := deleteForSpace(t.Context(), m, &outlineEngine{own: backuptest.ReadAtOnce(pgbackrest.Archive{})}, backups)
		if err != nil || deleted != tc.deleted {
			t.Errorf("%s: deleted %q, want %q: %v", tc.name, deleted, tc.deleted, err)
		}
	}
}

func TestDeletionKeepsCurrentTimeline(t *testing.T) {
	none, restored := backuptest.ReadAtOnce(pgbackrest.Archive{}), backuptest.ReadAtOnce(historyOf(3, 1, 25))
	earlyFork := backuptest.ReadAtOnce(historyOf(2, 1, 25))
	suspects := backuptest.ReadAtOnce(pgbackrest.Archive{Evidence: pgbackrest.Evidence{
		{Cause: pgbackrest.DamagedBackup, Label: "F4", StopLSN: 40}, {Cause: pgbackrest.DamagedBackup, Label: "F5", StopLSN: 50},
	}})
	restoring := worldOnTimeline(2)
	restoring.Restoring = &api.Restoring{Serves: true}
	for _, tc := range []struct {
		name       string
		world      node.World
		disks      []string
		own, other backuptest.ArchiveRead // nil must not be read
		kept       string
	}{
		{"the repository has the history", worldOnTimeline(3), []string{"n1", "n2"}, restored, nil, "F2 F5"},
		{"the other one has it", worldOnTimeline(3), []string{"n1", "n2"}, none, restored, "F2 F5"},
		{"the other one does not answer", worldOnTimeline(3), []string{"n1", "n2"}, none, backuptest.FailToRead, "F1 F4 F5"},
		{"the other one is stuck", worldOnTimeline(3), []string{"n1", "n2"}, none, backuptest.ReadForever, "F1 F4 F5"},
		{"an off-site repository lacks it", worldOnTimeline(3), nil, none, nil, "F1 F4 F5"},
		{"a backup is on the timeline", worldOnTimeline(2), []string{"n1", "n2"}, none, nil, "F5"},
		{"only suspect ones are", worldOnTimeline(2), []string{"n1", "n2"}, suspects, earlyFork, "F2 F3 F5"},
		{"a restore is changing the timeline", restoring, []string{"n1", "n2"}, none, nil, "F1 F4 F5"},
		{"no primary", worldOnTimeline(0), []string{"n1", "n2"}, none, restored, "F2 F5"},
		{"no primary and no answer", worldOnTimeline(0), []string{"n1", "n2"}, none, backuptest.FailToRead, "F1 F4 F5"},
		{"no primary and no other repository", worldOnTimeline(0), []string{"n1"}, none, nil, "F5"},
	} {
		synctest.Test(t, func(t *testing.T) {
			n, m := newNode(nil, -1)
			n.SetWorld(tc.world)
			var v settings.Stored
			copy(v.Disks[:], tc.disks)
			if tc.disks == nil { // the disks stay in the settings after a move off-site
				v.Settings.Store, v.Disks = "file:///mnt/store", [settings.LocalRepoCount]string{"n1", "n2"}
			}
			m.settings.Set(v)
			backups := backuptest.OnFirstTimeline("F1 F2 F3 F4 F5")
			backups[3].To.Timeline, backups[4].To.Timeline = 2, 2
			deleted, err := deleteForSpace(t.Context(), m, &outlineEngine{own: tc.own, other: tc.other}, backups)
			kept := slices.DeleteFunc(strings.Fields("F1 F2 F3 F4 F5"), func(label string) bool { return strings.Contains(deleted, label) })
			if err != nil || strings.Join(kept, " ") != tc.kept {
				t.Errorf("%s: kept %v, want %s: %v", tc.name, kept, tc.kept, err)
			}
		})
	}
}
