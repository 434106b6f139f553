package backup

import (
	"context"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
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
	forkAfterFirst := lineage{testArchive, 2, historyOf(2, 1, 15)}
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
		{"the only backup of this timeline", "F1 F2", facts{repoDisk: full, lineage: forkAfterFirst}, ""},
		{"an abandoned one goes instead", "F1 F2 F3", facts{repoDisk: full, lineage: forkAfterFirst}, "F2"},
		{"it does not expire either", "F1 F2 F3", aged(facts{lineage: forkAfterFirst}), ""},
	} {
		tc.facts.backups = onFirstTimeline(tc.backups)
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
		n.SetWorld(node.World{ViewFresh: true, Restoring: &api.Restoring{Since: onDay(2), Serves: tc.serves}, RestoredAt: tc.restoredAt})
		m.reclaimSpace(t.Context(), func() deletionFacts { return deletionFacts{shortfall: 1} })
		if (len(engine.backups) == 2) != tc.kept || len(n.Claims()) > 0 {
			t.Errorf("%s: backups %+v, claims %v", tc.name, engine.backups, n.Claims())
		}
	}
}

func TestDecidePresumed(t *testing.T) {
	last, all := []api.Claim{{Node: "n2", Reads: true, Backup: "F2"}}, []api.Claim{{Node: "n2", Reads: true}}
	for _, tc := range []struct {
		silentFor time.Duration
		isLocal   bool
		want      []api.Claim
	}{
		{time.Second, false, all}, {time.Hour, false, all}, {silentClaimTTL, false, nil},
		{time.Second, true, all}, {peerSilenceTimeout, true, last}, {silentClaimTTL, true, nil},
	} {
		if got := decidePresumed("n2", last, tc.silentFor, tc.isLocal); !reflect.DeepEqual(got, tc.want) {
			t.Errorf("%+v: got %+v", tc, got)
		}
	}
}

func TestPresumedClaims(t *testing.T) {
	n, m := newNode(t, cluster.RoleData, nil, -1)
	last := []api.Claim{{Reads: true, Backup: "F2"}}
	m.deps.OlderClaims = func(context.Context, *node.Node, string) []api.Claim { return last }
	n.Peers.RecordReports(map[string]api.Report{
		"silent": {At: time.Now().Add(-time.Hour), Claims: last}, "lost": {At: time.Now().Add(-silentClaimTTL), Claims: last},
	})
	for _, tc := range []struct {
		node    string
		err     error
		uptime  time.Duration
		isLocal bool
		want    []api.Claim
	}{
		{"silent", node.ErrUnresponsive, 2 * day, true, last},
		{"silent", node.ErrUnresponsive, 2 * day, false, []api.Claim{{Node: "silent", Reads: true}}},
		{"lost", node.ErrUnresponsive, 2 * day, false, nil},
		{"unseen", node.ErrUnresponsive, time.Hour, false, []api.Claim{{Node: "unseen", Reads: true}}},
		{"unseen", node.ErrUnresponsive, 2 * day, false, nil},
		{"older", cluster.Errorf(cluster.CodeBadRequest, "no task"), 0, false, last},
		{"failing", cluster.Errorf(cluster.CodeUnavailable, "not ready"), 0, false, []api.Claim{{Node: "failing", Reads: true}}},
	} {
		var v storedSettings
		if tc.isLocal {
			v.Disks[0] = "n1"
		}
		m.settings.set(v)
		m.startedAt = time.Now().Add(-tc.uptime)
		if got := m.presumeClaims(t.Context(), tc.node, tc.err); !reflect.DeepEqual(got, tc.want) {
			t.Errorf("%+v: got %+v", tc, got)
		}
	}
}

// noNetwork fails every request to a peer.
type noNetwork struct{}

func (noNetwork) RoundTrip(*http.Request) (*http.Response, error) { return nil, errNoAnswer }

func TestSilentNodeKeepsBackups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		engine := &fakeEngine{backups: parseBackups("F1 F2")}
		n, m := newNode(t, cluster.RoleData, engine, -1)
		n.Peers.Client = &http.Client{Transport: noNetwork{}}
		w := n.World()
		w.Members = append(w.Members, cluster.Member{Name: "n2", Role: cluster.RoleData, Addr: netip.MustParseAddr("127.0.0.1")})
		n.SetWorld(w)
		facts := func() deletionFacts { return deletionFacts{shortfall: 1} }
		d, _, err := m.applyDeletion(t.Context(), engine, engine.backups, facts)
		if err != nil || len(engine.backups) != 2 || d.keptFor == nil || !d.keptFor.presumed {
			t.Fatalf("%+v leaves %+v: %v", d, engine.backups, err)
		}
		m.startedAt = time.Now().Add(-silentClaimTTL)
		if !m.reclaimSpace(t.Context(), facts) {
			t.Error("the backup is still kept after a day")
		}
	})
}

func TestRefusedBackupNamesUncheckedNode(t *testing.T) {
	_, m := newNode(t, cluster.RoleData, nil, 0)
	for presumed, want := range map[bool]string{true: "could not check whether n2 uses them", false: "because of the copy on n2"} {
		_, err := m.planRoom(nil, gb, func(deletionFacts) (deletion, error) {
			return deletion{keptFor: &reader{api.Claim{Node: "n2", What: "the copy"}, presumed}}, nil
		})
		checkError(t, "the backup", err, want)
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
	m.deps.Engine = func() (Engine, int) { return engine, externalRepo }
	_, err := m.takeBackup(t.Context(), Request{Full: true})
	checkError(t, "the backup", err, "was given up")
	if _, err := os.Stat(dir); err == nil || len(engine.backups) != 2 || len(n.Claims()) > 0 {
		t.Errorf("its directory: %v, backups %+v, claims %v", err, engine.backups, n.Claims())
	}
}
