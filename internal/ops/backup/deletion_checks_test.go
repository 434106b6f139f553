package backup

import (
	"context"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/base/stall"
	"pgha/internal/model/clocks"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/must"
)

// archiveRead stands for the work of listing an archive.
type archiveRead func(context.Context) (pgbackrest.Archive, error)

func readAtOnce(a pgbackrest.Archive) archiveRead {
	return func(context.Context) (pgbackrest.Archive, error) { return a, nil }
}

// readForAnHour reports progress meanwhile.
func readForAnHour(a pgbackrest.Archive) archiveRead {
	return func(ctx context.Context) (pgbackrest.Archive, error) {
		for end := time.Now().Add(time.Hour); time.Now().Before(end) && poll.Sleep(ctx, 10*time.Second); {
			stall.Advance(ctx)
		}
		return a, context.Cause(ctx)
	}
}

func readForever(ctx context.Context) (pgbackrest.Archive, error) {
	<-ctx.Done()
	return pgbackrest.Archive{}, context.Cause(ctx)
}

func failToRead(context.Context) (pgbackrest.Archive, error) {
	return pgbackrest.Archive{}, errNoAnswer
}

// outlineEngine has the backups of repository 1, and reads the archives of repositories 1 and 2. Its archives of other major versions
// have evidence against F3.
type outlineEngine struct {
	Engine
	own, other archiveRead
	ownReads   int
	deleted    []string
}

func (e *outlineEngine) ArchiveOutline(ctx context.Context, repo int, archive string) (pgbackrest.Archive, error) {
	switch {
	case repo != 1:
		return e.other(ctx)
	case archive != testArchive:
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
func deleteForSpace(ctx context.Context, m *Manager, engine *outlineEngine, backups []pgbackrest.Backup) (deleted string, err error) {
	m.n.Config.Postgres.BinDir = "/usr/lib/postgresql/15/bin"
	for i := range backups {
		backups[i].Repo = 1
	}
	for count := int64(len(backups)); count > 0 && err == nil && len(engine.deleted) == 0; count-- {
		engine.ownReads = 0
		_, _, err = m.applyDeletion(ctx, engine, backups, func() deletionFacts { return deletionFacts{shortfall: count * gb} })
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
		read          archiveRead
		deleted, fail string
	}{
		{"all is known", 0, readAtOnce(empty), "F1 F2", ""},
		{"only the repository has the evidence", 0, readAtOnce(suspect), "F1", ""},
		{"a slow repository", 0, readForAnHour(suspect), "F1", ""},
		{"a stuck repository", 0, readForever, "", unchecked + "read the repository: no progress"},
		{"an unreadable repository", 0, failToRead, "", unchecked + "read the repository: no answer"},
		{"one read of etcd has failed", time.Second, readAtOnce(empty), "F1 F2", ""},
		{"there is no quorum", maxStateAge, readAtOnce(empty), "", unchecked + "this node cannot read the cluster's state"},
	} {
		synctest.Test(t, func(t *testing.T) {
			n, m := newNode(t, cluster.RoleData, nil, -1)
			if tc.stateAge > 0 {
				n.SetWorld(node.World{ViewReadAt: time.Now().Add(-tc.stateAge)})
			}
			engine := &outlineEngine{own: tc.read}
			deleted, err := deleteForSpace(t.Context(), m, engine, onFirstTimeline("F1 F2 F3"))
			checkError(t, tc.name, err, tc.fail)
			if deleted != tc.deleted || engine.ownReads > 1 {
				t.Errorf("%s: deleted %q after %d reads, want %q", tc.name, deleted, engine.ownReads, tc.deleted)
			}
		})
	}
}

// A daemon that starts without a quorum knows of no suspect backup and of no unfinished restore.
func TestUnreadStateKeepsBackups(t *testing.T) {
	engine := &fakeEngine{backups: parseBackups("F1 F2 F3")}
	n, m := newNode(t, cluster.RoleData, engine, 0)
	m.deps.FreeSpace = func() int64 { return gb }
	fresh := n.World()
	n.SetWorld(node.World{})
	m.reclaimSpace(t.Context(), func() deletionFacts { return deletionFacts{shortfall: 1} })
	_, err := m.takeBackup(t.Context(), Request{Full: true})
	checkError(t, "a backup that lacks room", err, "could not check")
	if len(engine.backups) != 3 {
		t.Errorf("the backups are %+v", engine.backups)
	}
	n.SetWorld(fresh)
	_, err = m.takeBackup(t.Context(), Request{Full: true})
	checkError(t, "the same backup with a quorum", err, "")
}

func TestDamagedEvidenceDelaysExpiry(t *testing.T) {
	byAge := deletionFacts{retention: day, now: onDay(9), clock: clocks.Verdict{State: clocks.Confirmed}}
	for _, tc := range []struct {
		name, backups string
		reason        deletionFacts
		deleted, fail string
	}{
		{"it may be about the newest backup", "F1 F2 F3 I5", byAge, "", "they expire after pgha backup now --full"},
		{"a full backup has followed", "F1 F2 F3 F5", byAge, "F1 F2", ""},
		{"that backup lacks room", "F1 F2 F3", deletionFacts{shortfall: gb}, "F1", ""},
	} {
		_, m := newNode(t, cluster.RoleData, nil, -1)
		backups := onFirstTimeline(tc.backups)
		for i := range backups {
			backups[i].Repo = 1
		}
		engine := &outlineEngine{own: readAtOnce(pgbackrest.Archive{LostEvidence: onDay(4)}), other: readAtOnce(pgbackrest.Archive{})}
		_, _, err := m.applyDeletion(t.Context(), engine, backups, func() deletionFacts { return tc.reason })
		checkError(t, tc.name, err, tc.fail)
		if deleted := strings.Join(engine.deleted, " "); deleted != tc.deleted {
			t.Errorf("%s: deleted %q, want %q", tc.name, deleted, tc.deleted)
		}
	}
}

func TestUnmeasuredWALKeepsBackups(t *testing.T) {
	engine := &fakeEngine{backups: parseBackups("F1 F2 F3")}
	n, m := newNode(t, cluster.RoleData, engine, gb)
	var log strings.Builder
	n.Paths.Lib, n.Log = t.TempDir(), slog.New(slog.NewTextHandler(&log, nil))
	must.Succeed(t, os.WriteFile(n.Paths.Backup(), nil, 0o600)) // no path below it can be read
	reclaim := func() bool {
		return m.reclaimSpace(t.Context(), func() deletionFacts { return deletionFacts{shortfall: 1} })
	}
	_, err := m.takeBackup(t.Context(), Request{Full: true})
	checkError(t, "a backup that lacks room", err, "could not check whether they are still needed: measure the archived WAL")
	for range 2 {
		if reclaim() || len(engine.backups) != 3 {
			t.Errorf("the backups are %+v", engine.backups)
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

func TestDeletionReadsEveryArchive(t *testing.T) {
	for _, tc := range []struct {
		name     string
		archives [3]string
		timeline int
		deleted  string
	}{
		{"an earlier archive has evidence", [3]string{"14-1", testArchive, testArchive}, 1, "F1"},
		{"a later one has", [3]string{testArchive, "17-2", testArchive}, 1, ""},
		{"a backup has no archive", [3]string{"", testArchive, testArchive}, 1, "F1 F2"},
		{"an upgrade was rolled back", [3]string{testArchive, "17-2", "17-2"}, 1, ""},
		{"an upgrade has no backup yet", [3]string{"14-1", "14-1", "14-1"}, 2, "F1"},
	} {
		n, m := newNode(t, cluster.RoleData, nil, -1)
		n.SetWorld(worldOnTimeline(tc.timeline))
		m.settings.set(storedSettings{Disks: [localRepoCount]string{"n1", "n2"}})
		backups := onFirstTimeline("F1 F2 F3")
		for i, archive := range tc.archives {
			backups[i].Archive = archive
		}
		deleted, err := deleteForSpace(t.Context(), m, &outlineEngine{own: readAtOnce(pgbackrest.Archive{})}, backups)
		if err != nil || deleted != tc.deleted {
			t.Errorf("%s: deleted %q, want %q: %v", tc.name, deleted, tc.deleted, err)
		}
	}
}

func TestDeletionKeepsCurrentTimeline(t *testing.T) {
	none, restored := readAtOnce(pgbackrest.Archive{}), readAtOnce(historyOf(3, 1, 25))
	earlyFork := readAtOnce(historyOf(2, 1, 25))
	suspects := readAtOnce(pgbackrest.Archive{Evidence: pgbackrest.Evidence{
		{Cause: pgbackrest.DamagedBackup, Label: "F4", StopLSN: 40}, {Cause: pgbackrest.DamagedBackup, Label: "F5", StopLSN: 50},
	}})
	restoring := worldOnTimeline(2)
	restoring.Restoring = &api.Restoring{Serves: true}
	for _, tc := range []struct {
		name       string
		world      node.World
		disks      []string
		own, other archiveRead // nil must not be read
		kept       string
	}{
		{"the repository has the history", worldOnTimeline(3), []string{"n1", "n2"}, restored, nil, "F2 F5"},
		{"the other one has it", worldOnTimeline(3), []string{"n1", "n2"}, none, restored, "F2 F5"},
		{"the other one does not answer", worldOnTimeline(3), []string{"n1", "n2"}, none, failToRead, "F1 F4 F5"},
		{"the other one is stuck", worldOnTimeline(3), []string{"n1", "n2"}, none, readForever, "F1 F4 F5"},
		{"an off-site repository lacks it", worldOnTimeline(3), nil, none, nil, "F1 F4 F5"},
		{"a backup is on the timeline", worldOnTimeline(2), []string{"n1", "n2"}, none, nil, "F5"},
		{"only suspect ones are", worldOnTimeline(2), []string{"n1", "n2"}, suspects, earlyFork, "F2 F3 F5"},
		{"a restore is changing the timeline", restoring, []string{"n1", "n2"}, none, nil, "F1 F4 F5"},
		{"no primary", worldOnTimeline(0), []string{"n1", "n2"}, none, restored, "F2 F5"},
		{"no primary and no answer", worldOnTimeline(0), []string{"n1", "n2"}, none, failToRead, "F1 F4 F5"},
		{"no primary and no other repository", worldOnTimeline(0), []string{"n1"}, none, nil, "F5"},
	} {
		synctest.Test(t, func(t *testing.T) {
			n, m := newNode(t, cluster.RoleData, nil, -1)
			n.SetWorld(tc.world)
			var v storedSettings
			copy(v.Disks[:], tc.disks)
			if tc.disks == nil { // the disks stay in the settings after a move off-site
				v = storedSettings{Settings: Settings{Store: "file:///mnt/store"}, Disks: [localRepoCount]string{"n1", "n2"}}
			}
			m.settings.set(v)
			backups := onFirstTimeline("F1 F2 F3 F4 F5")
			backups[3].To.Timeline, backups[4].To.Timeline = 2, 2
			deleted, err := deleteForSpace(t.Context(), m, &outlineEngine{own: tc.own, other: tc.other}, backups)
			kept := slices.DeleteFunc(strings.Fields("F1 F2 F3 F4 F5"), func(label string) bool { return strings.Contains(deleted, label) })
			if err != nil || strings.Join(kept, " ") != tc.kept {
				t.Errorf("%s: kept %v, want %s: %v", tc.name, kept, tc.kept, err)
			}
		})
	}
}
