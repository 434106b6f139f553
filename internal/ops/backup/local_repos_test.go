package backup

import (
	"slices"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/base/diskuse"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/must"
)

func TestDecideRepoNodes(t *testing.T) {
	for _, tc := range []struct {
		name   string
		before [localRepoCount]string
		data   []string
		want   [localRepoCount]string
	}{
		{"one node", [localRepoCount]string{}, []string{"n1"}, [localRepoCount]string{"n1"}},
		{"the second has joined", [localRepoCount]string{"n1"}, []string{"n2", "n1"}, [localRepoCount]string{"n1", "n2"}},
		{"a third holds none", [localRepoCount]string{"n1", "n2"}, []string{"a", "n1", "n2"}, [localRepoCount]string{"n1", "n2"}},
		{"the first has left, and the third takes its number", [localRepoCount]string{"n1", "n2"},
			[]string{"n2", "n3"}, [localRepoCount]string{"n3", "n2"}},
		{"there is nobody for who has left", [localRepoCount]string{"n1", "n2"}, []string{"n2"}, [localRepoCount]string{"", "n2"}},
		{"somebody takes the place", [localRepoCount]string{"", "n2"}, []string{"n2", "n4"}, [localRepoCount]string{"n4", "n2"}},
		{"the roster is not known yet", [localRepoCount]string{"n1", "n2"}, nil, [localRepoCount]string{"n1", "n2"}},
	} {
		if got := decideRepoNodes(tc.before, tc.data); got != tc.want {
			t.Errorf("%s: %v, want %v", tc.name, got, tc.want)
		}
	}
}

func TestReposThatReceiveWAL(t *testing.T) {
	const roomy, low, full = diskuse.Roomy, diskuse.Low, diskuse.AboutToFill
	for _, tc := range []struct {
		name           string
		own            diskuse.Level
		peer           repoNodeState
		toSelf, toPeer bool
	}{
		{"the peer restarts", roomy, repoNodeState{ready: true, silentFor: 50 * time.Second}, true, true},
		{"it is away", low, repoNodeState{ready: true, silentFor: time.Minute}, true, false},
		{"it is back, without a repository", full, repoNodeState{}, true, false},
		{"its disk is low", roomy, repoNodeState{ready: true, level: low}, true, false},
		{"the own disk is low", low, repoNodeState{ready: true}, false, true},
		{"both are low", low, repoNodeState{ready: true, level: low}, true, true},
		{"the own disk is lower", full, repoNodeState{ready: true, level: low}, false, true},
		{"both are about to fill", full, repoNodeState{ready: true, level: full}, true, false},
	} {
		all := []repoNodeState{{self: true, level: tc.own}, tc.peer}
		for i, want := range []bool{tc.toSelf, tc.toPeer} {
			if got := all[i].isAvailable() && !decideLacksRoom(all[i], all); got != want {
				t.Errorf("%s: repository %d receives WAL: %v", tc.name, i+1, got)
			}
		}
	}
}

func TestDecideAutoEnable(t *testing.T) {
	now := time.Now()
	for _, tc := range []struct {
		name  string
		state autoEnableState
		want  bool
	}{
		{"the second node has joined", autoEnableState{pending: true, joined: 2, synced: true}, true},
		{"it follows not yet", autoEnableState{pending: true, joined: 2}, false},
		{"there is one node", autoEnableState{pending: true, joined: 1, synced: true}, false},
		{"nobody has asked for it, or an operator has decided", autoEnableState{joined: 2, synced: true}, false},
		{"there was no room a minute ago", autoEnableState{pending: true, joined: 2, synced: true,
			attempts: autoEnableAttempts{lastAttempt: now.Add(-time.Minute), consecutiveFailures: 5}}, false},
		{"there was none a while ago", autoEnableState{pending: true, joined: 2, synced: true,
			attempts: autoEnableAttempts{lastAttempt: now.Add(-retryDelay(0)), consecutiveFailures: 5}}, true},
	} {
		if got := decideAutoEnable(tc.state, now); got != tc.want {
			t.Errorf("%s: %v", tc.name, got)
		}
	}
}

func TestOverridesArchiving(t *testing.T) {
	for _, tc := range []struct {
		parameters map[string]string
		want       bool
	}{
		{nil, false},
		{map[string]string{"archive_mode": "on", "archive_command": "/bin/true", "archive_timeout": "30"}, false},
		{map[string]string{"archive_mode": "on", "Archive_Command": "cp %p /srv"}, true},
		{map[string]string{"archive_library": "basic_archive"}, true},
		{map[string]string{"archive_mode": "off"}, true},
	} {
		if got := overridesArchiving(tc.parameters); got != tc.want {
			t.Errorf("%v: %v", tc.parameters, got)
		}
	}
}

func TestArchiveStallDetection(t *testing.T) {
	var r archiveStall
	now := time.Now()
	for _, tc := range []struct {
		name    string
		after   time.Duration
		waiting int
		last    string
		want    bool
	}{
		{"the first look", 0, 3, "1", false},
		{"a minute later one more is stored", peerSilenceTimeout, 3, "2", false},
		{"some seconds later", peerSilenceTimeout + time.Second, 4, "2", false},
		{"none was stored for a minute", 2 * peerSilenceTimeout, 5, "2", false},
		{"nor for longer than PostgreSQL waits", peerSilenceTimeout + archiveStallTimeout, 5, "2", true},
		{"all are stored", 2*peerSilenceTimeout + time.Second, 0, "7", false},
		{"one waits for the first time", 4 * peerSilenceTimeout, 0, "7", false},
		{"it has not waited for long", 4*peerSilenceTimeout + time.Second, 1, "7", false},
	} {
		if got := r.isStalled(&api.ArchiveReport{Waiting: tc.waiting, Last: tc.last}, now.Add(tc.after)); got != tc.want {
			t.Errorf("%s: %v", tc.name, got)
		}
	}
}

func TestDecideMissingWAL(t *testing.T) {
	at := func(name string) pgbackrest.Segment {
		s, err := pgbackrest.ParseSegment(name)
		must.Succeed(t, err)
		return s
	}
	archive := func(names ...string) pgbackrest.Archive {
		a := pgbackrest.Archive{Segments: map[pgbackrest.Segment]time.Time{}, Forks: map[uint32]pgbackrest.Fork{}}
		for _, name := range names {
			a.Segments[at(name)] = time.Time{}
		}
		return a
	}
	src := archive("000000010000000000000001", "000000010000000000000002", "000000010000000000000003", "000000020000000000000003")
	src.Forks[2] = pgbackrest.Fork{Parent: 1}
	dst := archive("000000010000000000000002")
	backups := []pgbackrest.Backup{{From: at("000000010000000000000002")}}
	want := []string{"00000002.history", "000000010000000000000003", "000000020000000000000003"}
	if got := decideMissingWAL(src, dst, backups); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	if got := decideMissingWAL(src, dst, nil); got != nil {
		t.Errorf("without a backup %v are missed", got)
	}
}

func TestReplacedHostNeedsNewRepository(t *testing.T) {
	var r repoReadiness
	tokens := joinTokens{}
	tokens.markReplaced([]cluster.Member{{Name: "n1"}, {Name: "n2", TokenID: "a"}}, &r)
	tokens.markReplaced([]cluster.Member{{Name: "n1"}}, &r)
	tokens.markReplaced([]cluster.Member{{Name: "n1"}, {Name: "n2", TokenID: "b"}}, &r)
	if !r.isReady("n1") || r.isReady("n2") || !r.canPrepare("n2") {
		t.Errorf("n1 is ready: %t; n2 is ready: %t, can be prepared: %t", r.isReady("n1"), r.isReady("n2"), r.canPrepare("n2"))
	}
}
