package backup

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/base/diskuse"
	"pgha/internal/model/clocks"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/pg/pgbackrest"
)

func TestDecideDeletionWithClaims(t *testing.T) {
	type facts = deletionFacts
	disk := func(free uint64) pressure {
		return pressure{diskuse.Space{Free: free * gb, Total: 100 * gb}, time.Hour}
	}
	low, full := disk(9), disk(3)
	aged := func(f facts) facts {
		f.retention, f.now, f.clock = day, onDay(99), clocks.Verdict{State: clocks.Confirmed}
		return f
	}
	preview := func(backup string, repo int) []reader {
		return []reader{{Claim: api.Claim{What: "preview", Reads: true, Backup: backup, Repo: repo, Scratch: true}}}
	}
	restore := []reader{{Claim: api.Claim{What: "restore", Reads: true}}}
	silent := []reader{{Claim: preview("", 0)[0].Claim, presumed: true}}
	scratch := []api.Claim{{What: "copy", Scratch: true}}
	for _, tc := range []struct {
		name, backups string
		facts
		want string
	}{
		{"a reader has yet to choose", "F1 F2 F3 F4", aged(facts{readers: preview("", 0)}), "kept for preview"},
		{"earlier backups expire", "F1 F2 F3 F4", aged(facts{readers: preview("F2", 0)}), "F1 kept for preview"},
		{"the parent of an incremental one", "F1 F2 F3 F4", aged(facts{readers: preview("F2_I", 0)}), "F1 kept for preview"},
		{"a reader of the newest", "F1 F2 F3 F4", aged(facts{readers: preview("F4", 0)}), "F1 F2"},
		{"a reader of another repository", "F1 F2 F3", aged(facts{readers: preview("F1", 1)}), "F1"},
		{"a claim without backups", "F1 F2 F3", aged(facts{readers: []reader{{Claim: scratch[0]}}}), "F1"},
		{"a silent reader", "F1 F2 F3", aged(facts{readers: silent}), "kept for preview"},
		{"it cannot make the disk fill", "F1 F2", facts{repoDisk: full, readers: silent}, "F1"},
		{"a copy goes before a backup", "F1 F2", facts{repoDisk: low, repoScratch: scratch}, "give up copy"},
		{"it stays if nothing is at stake", "F1", facts{repoDisk: low, repoScratch: scratch}, ""},
		{"it goes before WAL", "F1", facts{repoDisk: full, lastRepo: true, repoScratch: scratch}, "give up copy"},
		{"and before a backlog", "", facts{walDisk: full, backlog: 20 * gb, walScratch: scratch}, "give up copy"},
		{"a copy on another disk", "F1 F2", facts{repoDisk: full, walScratch: scratch}, "F1"},
		{"the next backup waits for a copy", "F1 F2", facts{shortfall: 1, repoScratch: scratch}, "kept for copy"},
		{"a part would not make it fit", "F1 F2 F3", facts{shortfall: 2 * gb, readers: preview("F2", 0)}, "kept for preview"},
		{"a low disk waits for a reader", "F1 F2", facts{repoDisk: low, readers: preview("F1", 0)}, "kept for preview"},
		{"a full one stops it", "F1 F2", facts{repoDisk: full, readers: preview("F1", 0)}, "give up preview"},
		{"unless that is futile", "F1 F2", facts{repoDisk: full, readers: append(preview("F1", 0), restore...)}, "kept for restore"},
		{"a restore is never given up", "F1 F2", facts{repoDisk: full, lastRepo: true, readers: restore}, "WAL kept for restore"},
		{"the only backup of this timeline", "F1 F2", facts{repoDisk: full, abandoned: []string{"F2"}}, ""},
		{"an abandoned one goes instead", "F1 F2 F3", facts{repoDisk: full, abandoned: []string{"F2", "F3"}}, "F2"},
		{"it does not expire either", "F1 F2 F3", aged(facts{abandoned: []string{"F2", "F3"}}), ""},
	} {
		tc.facts.backups = parseBackups(tc.backups)
		d := decideDeletion(tc.facts)
		words := d.fulls
		if d.discardWAL {
			words = append(words, "WAL")
		}
		if d.giveUp != nil {
			words = append(words, "give up", d.giveUp.What)
		}
		if d.keptFor != nil {
			words = append(words, "kept for", d.keptFor.What)
		}
		if got := strings.Join(words, " "); got != tc.want {
			t.Errorf("%s: %q, want %q", tc.name, got, tc.want)
		}
	}
}

func TestDecideAbandoned(t *testing.T) {
	backups := parseBackups("F1 F2 F3 F4 F5")
	for i := range backups {
		backups[i].Archive, backups[i].To.Timeline, backups[i].StopLSN = "15-1", 1, uint64(i+1)*10
	}
	backups[3].To.Timeline = 2
	backups[4].Archive = "17-2" // of an upgrade that was rolled back
	for _, tc := range []struct {
		name     string
		timeline uint32
		forks    map[uint32]pgbackrest.Fork
		want     string
	}{
		{"a failover", 3, map[uint32]pgbackrest.Fork{2: {Parent: 1, LSN: 35}, 3: {Parent: 2, LSN: 45}}, "F5"},
		{"a restore", 3, map[uint32]pgbackrest.Fork{3: {Parent: 1, LSN: 25}}, "F3 F4 F5"},
		{"no primary tells the timeline", 0, map[uint32]pgbackrest.Fork{3: {Parent: 1, LSN: 25}}, "F3 F4 F5"},
		{"a backup on the timeline needs no history", 2, nil, "F1 F2 F3 F5"},
		{"an unknown history", 3, nil, "F2 F3 F4 F5"},
	} {
		if got := decideAbandoned(backups, "15-1", tc.timeline, pgbackrest.Archive{Forks: tc.forks}); strings.Join(got, " ") != tc.want {
			t.Errorf("%s: %v, want %s", tc.name, got, tc.want)
		}
	}
}

func TestDecideUnfinished(t *testing.T) {
	listed := []pgbackrest.Backup{{Label: "I2", DependsOn: []string{"F1"}}}
	for _, tc := range []struct {
		label    string
		manifest error
		want     bool
	}{
		{"F3", os.ErrNotExist, true}, {"F3", nil, false}, {"F3", os.ErrPermission, false},
		{"I2", os.ErrNotExist, false}, {"F1", os.ErrNotExist, false},
	} {
		if decideUnfinished(tc.label, tc.manifest, listed) != tc.want {
			t.Errorf("%+v", tc)
		}
	}
}

// After a restart of its daemon, only the stored state tells of an in-place restore.
func TestStoredRestoreKeepsBackups(t *testing.T) {
	for _, tc := range []struct {
		name       string
		serves     bool
		restoredAt time.Time
		kept       bool
	}{{"the replicas stop", true, onDay(1), true}, {"the outage", false, onDay(1), true}, {"the replicas follow", true, onDay(3), false}} {
		engine := &fakeEngine{backups: parseBackups("F1 F2")}
		n, m := newNode(t, cluster.RoleData, engine, -1)
		n.SetWorld(node.World{Restoring: &api.Restoring{Since: onDay(2), Serves: tc.serves}, RestoredAt: tc.restoredAt})
		m.reclaimSpace(t.Context(), func() deletionFacts { return deletionFacts{shortfall: 1} })
		if (len(engine.backups) == 2) != tc.kept || len(n.Claims()) > 0 {
			t.Errorf("%s: backups %+v, claims %v", tc.name, engine.backups, n.Claims())
		}
	}
}

func TestPresumedClaims(t *testing.T) {
	n, m := newNode(t, cluster.RoleData, nil, -1)
	claims := []api.Claim{{Reads: true}}
	m.host.OlderClaims = func(context.Context, *node.Node, string) []api.Claim { return claims }
	n.Peers.RecordReports(map[string]api.Report{
		"silent": {At: time.Now(), Claims: claims}, "lost": {At: time.Now().Add(-silentClaimTTL), Claims: claims},
	})
	for _, tc := range []struct {
		node string
		err  error
		want int
	}{
		{"silent", node.ErrUnresponsive, 1}, {"lost", node.ErrUnresponsive, 0},
		{"older", cluster.Errorf(cluster.CodeBadRequest, "no task"), 1},
	} {
		if got := m.presumeClaims(t.Context(), tc.node, tc.err); len(got) != tc.want {
			t.Errorf("%s: %v", tc.node, got)
		}
	}
}

// fillingEngine leaves a partial backup in dir, and has the disk guard give it up.
type fillingEngine struct {
	*fakeEngine
	m   *Manager
	dir string
}

func (e fillingEngine) Backup(ctx context.Context, _ int, _ bool, _ pgbackrest.Progress) error {
	if err := os.MkdirAll(e.dir, 0o700); err != nil {
		return err
	}
	e.m.reclaimSpace(ctx, func() deletionFacts {
		return deletionFacts{repoDisk: pressure{Space: diskuse.Space{Total: 10 * gb}}, repoScratch: e.m.scratchOnRepoDisk()}
	})
	<-ctx.Done()
	return ctx.Err()
}

func TestGivenUpBackupLeavesNoFiles(t *testing.T) {
	n, m := newNode(t, cluster.RoleData, nil, -1)
	n.Paths.Lib = t.TempDir()
	dir := filepath.Join(localRepoDir(n), "backup", pgbackrest.Stanza, "20260103-020000F")
	engine := fillingEngine{&fakeEngine{backups: parseBackups("F1 F2")}, m, dir}
	m.host.Engine = func() (Engine, int) { return engine, externalRepo }
	_, err := m.takeBackup(t.Context(), Request{Full: true})
	checkError(t, "the backup", err, "was given up")
	if _, err := os.Stat(dir); err == nil || len(engine.backups) != 2 || len(n.Claims()) > 0 {
		t.Errorf("its directory: %v, backups %+v, claims %v", err, engine.backups, n.Claims())
	}
}
