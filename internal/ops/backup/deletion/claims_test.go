package deletion

import (
	"context"
	"net/http"
	"net/netip"
	"os"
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
	"pgha/internal/ops/backup/dates"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/ops/backup/settings"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/backuptest"
	"pgha/tests/kit/errtest"
)

func TestDecideDeletionWithClaims(t *testing.T) {
	type facts = Facts
	disk := func(free uint64) Pressure {
		return Pressure{diskuse.Space{Free: free * gb, Total: 100 * gb}, time.Hour}
	}
	low, full := disk(9), disk(3)
	aged := func(f facts) facts {
		f.Retention, f.Now, f.Clock = dates.Day, onDay(99), clocks.Verdict{State: clocks.Confirmed}
		return f
	}
	preview := func(backup string, repo int) []reader {
		return []reader{{Claim: api.Claim{What: "preview", Reads: true, Backup: backup, Repo: repo, Scratch: true}}}
	}
	restore := []reader{{Claim: api.Claim{What: "restore", Reads: true}}}
	silent := []reader{{Claim: preview("", 0)[0].Claim, presumed: true}}
	scratch := []api.Claim{{What: "copy", Scratch: true}}
	forkAfterFirst := lineage{backuptest.TestArchive, 2, historyOf(2, 1, 15)}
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
		{"it cannot make the disk fill", "F1 F2", facts{RepoDisk: full, readers: silent}, "F1"},
		{"a copy goes before a backup", "F1 F2", facts{RepoDisk: low, RepoScratch: scratch}, "give up copy"},
		{"it stays if nothing is at stake", "F1", facts{RepoDisk: low, RepoScratch: scratch}, ""},
		{"it goes before WAL", "F1", facts{RepoDisk: full, LastRepo: true, RepoScratch: scratch}, "give up copy"},
		{"and before a backlog", "", facts{WALDisk: full, Backlog: 20 * gb, WALScratch: scratch}, "give up copy"},
		{"a copy on another disk", "F1 F2", facts{RepoDisk: full, WALScratch: scratch}, "F1"},
		{"the next backup waits for a copy", "F1 F2", facts{Shortfall: 1, RepoScratch: scratch}, "kept for copy"},
		{"a part would not make it fit", "F1 F2 F3", facts{Shortfall: 2 * gb, readers: preview("F2", 0)}, "kept for preview"},
		{"a low disk waits for a reader", "F1 F2", facts{RepoDisk: low, readers: preview("F1", 0)}, "kept for preview"},
		{"a full one stops it", "F1 F2", facts{RepoDisk: full, readers: preview("F1", 0)}, "give up preview"},
		{"unless that is futile", "F1 F2", facts{RepoDisk: full, readers: append(preview("F1", 0), restore...)}, "kept for restore"},
		{"a restore is never given up", "F1 F2", facts{RepoDisk: full, LastRepo: true, readers: restore}, "WAL kept for restore"},
		{"the only backup of this timeline", "F1 F2", facts{RepoDisk: full, lineage: forkAfterFirst}, ""},
		{"an abandoned one goes instead", "F1 F2 F3", facts{RepoDisk: full, lineage: forkAfterFirst}, "F2"},
		{"it does not expire either", "F1 F2 F3", aged(facts{lineage: forkAfterFirst}), ""},
	} {
		tc.facts.backups = backuptest.OnFirstTimeline(tc.backups)
		d := Decide(tc.facts)
		words := d.fulls
		if d.DiscardWAL {
			words = append(words, "WAL")
		}
		if d.GiveUp != nil {
			words = append(words, "give up", d.GiveUp.What)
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
		engine := &backuptest.Engine{Backups: backuptest.ParseBackups("F1 F2")}
		n, m := newNode(engine, -1)
		n.SetWorld(node.World{ViewFresh: true, Restoring: &api.Restoring{Since: onDay(2), Serves: tc.serves}, RestoredAt: tc.restoredAt})
		m.ReclaimSpace(t.Context(), func() Facts { return Facts{Shortfall: 1} })
		if (len(engine.Backups) == 2) != tc.kept || len(n.Claims()) > 0 {
			t.Errorf("%s: backups %+v, claims %v", tc.name, engine.Backups, n.Claims())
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
		{time.Second, true, all}, {repository.PeerSilenceTimeout, true, last}, {silentClaimTTL, true, nil},
	} {
		if got := decidePresumed("n2", last, tc.silentFor, tc.isLocal); !reflect.DeepEqual(got, tc.want) {
			t.Errorf("%+v: got %+v", tc, got)
		}
	}
}

func TestPresumedClaims(t *testing.T) {
	n, m := newNode(nil, -1)
	last := []api.Claim{{Reads: true, Backup: "F2"}}
	m.olderClaims = func(context.Context, *node.Node, string) []api.Claim { return last }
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
		{"silent", node.ErrUnresponsive, 2 * dates.Day, true, last},
		{"silent", node.ErrUnresponsive, 2 * dates.Day, false, []api.Claim{{Node: "silent", Reads: true}}},
		{"lost", node.ErrUnresponsive, 2 * dates.Day, false, nil},
		{"unseen", node.ErrUnresponsive, time.Hour, false, []api.Claim{{Node: "unseen", Reads: true}}},
		{"unseen", node.ErrUnresponsive, 2 * dates.Day, false, nil},
		{"older", cluster.Errorf(cluster.CodeBadRequest, "no task"), 0, false, last},
		{"failing", cluster.Errorf(cluster.CodeUnavailable, "not ready"), 0, false, []api.Claim{{Node: "failing", Reads: true}}},
	} {
		var v settings.Stored
		if tc.isLocal {
			v.Disks[0] = "n1"
		}
		m.settings.Set(v)
		m.repos.StartedAt = time.Now().Add(-tc.uptime)
		if got := m.presumeClaims(t.Context(), tc.node, tc.err); !reflect.DeepEqual(got, tc.want) {
			t.Errorf("%+v: got %+v", tc, got)
		}
	}
}

// noNetwork fails every request to a peer.
type noNetwork struct{}

func (noNetwork) RoundTrip(*http.Request) (*http.Response, error) { return nil, backuptest.ErrNoAnswer }

func TestSilentNodeKeepsBackups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		engine := &backuptest.Engine{Backups: backuptest.ParseBackups("F1 F2")}
		n, m := newNode(engine, -1)
		n.Peers.Client = &http.Client{Transport: noNetwork{}}
		w := n.World()
		w.Members = append(w.Members, cluster.Member{Name: "n2", Role: cluster.RoleData, Addr: netip.MustParseAddr("127.0.0.1")})
		n.SetWorld(w)
		facts := func() Facts { return Facts{Shortfall: 1} }
		d, _, err := m.applyDeletion(t.Context(), engine, engine.Backups, facts)
		if err != nil || len(engine.Backups) != 2 || d.keptFor == nil || !d.keptFor.presumed {
			t.Fatalf("%+v leaves %+v: %v", d, engine.Backups, err)
		}
		m.repos.StartedAt = time.Now().Add(-silentClaimTTL)
		if !m.ReclaimSpace(t.Context(), facts) {
			t.Error("the backup is still kept after a day")
		}
	})
}

func TestRefusedBackupNamesUncheckedNode(t *testing.T) {
	_, m := newNode(nil, 0)
	for presumed, want := range map[bool]string{true: "could not check whether n2 uses them", false: "because of the copy on n2"} {
		_, err := m.planRoom(nil, gb, func(Facts) (Decision, error) {
			return Decision{keptFor: &reader{api.Claim{Node: "n2", What: "the copy"}, presumed}}, nil
		})
		errtest.Check(t, "the backup", err, want)
	}
}
