package backup

import (
	"slices"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/pg/pgbackrest"
)

func TestDecideDisks(t *testing.T) {
	for _, tc := range []struct {
		name   string
		before [copies]string
		data   []string
		want   [copies]string
	}{
		{"one node", [copies]string{}, []string{"n1"}, [copies]string{"n1"}},
		{"the second has joined", [copies]string{"n1"}, []string{"n2", "n1"}, [copies]string{"n1", "n2"}},
		{"a third holds none", [copies]string{"n1", "n2"}, []string{"a", "n1", "n2"}, [copies]string{"n1", "n2"}},
		{"the first has left, and the third takes its number", [copies]string{"n1", "n2"}, []string{"n2", "n3"}, [copies]string{"n3", "n2"}},
		{"there is nobody for who has left", [copies]string{"n1", "n2"}, []string{"n2"}, [copies]string{"", "n2"}},
		{"somebody takes the place", [copies]string{"", "n2"}, []string{"n2", "n4"}, [copies]string{"n4", "n2"}},
		{"the roster is not known yet", [copies]string{"n1", "n2"}, nil, [copies]string{"n1", "n2"}},
	} {
		if got := decideDisks(tc.before, tc.data); got != tc.want {
			t.Errorf("%s: %v, want %v", tc.name, got, tc.want)
		}
	}
}

func TestDecideHolds(t *testing.T) {
	const gb = 1 << 30
	for _, tc := range []struct {
		name string
		disk disk
		want bool
	}{
		{"this node", disk{self: true}, true},
		{"one that answers", disk{ready: true, silent: time.Second, free: 50 * gb, total: 100 * gb}, true},
		{"one that is restarted", disk{ready: true, silent: 50 * time.Second}, true},
		{"one that is away", disk{ready: true, silent: time.Minute}, false},
		{"one that is back, without a repository", disk{silent: time.Second}, false},
		{"its disk is full", disk{ready: true, free: 9 * gb, total: 100 * gb}, false},
		{"its disk is large", disk{ready: true, free: 20 * gb, total: 1000 * gb}, true},
	} {
		if got := decideHolds(tc.disk); got != tc.want {
			t.Errorf("%s: %v", tc.name, got)
		}
	}
}

func TestDecideOwnDisk(t *testing.T) {
	const gb = 1 << 30
	for _, tc := range []struct {
		name        string
		free, total uint64
		fulls       int
		want        way
	}{
		{"there is room", 20 * gb, 100 * gb, 2, goOn},
		{"nearly full, with two full backups", 5 * gb, 100 * gb, 2, dropOldest},
		{"nearly full, with the last one", 5 * gb, 100 * gb, 1, giveUp},
		{"the disk cannot be read", 0, 0, 2, goOn},
	} {
		if got := decideOwnDisk(tc.free, tc.total, tc.fulls); got != tc.want {
			t.Errorf("%s: %q, want %q", tc.name, got, tc.want)
		}
	}
}

func TestDecideStart(t *testing.T) {
	now := time.Now()
	for _, tc := range []struct {
		name  string
		start start
		want  bool
	}{
		{"the second node has joined", start{awaited: true, joined: 2, synced: true}, true},
		{"it follows not yet", start{awaited: true, joined: 2}, false},
		{"there is one node", start{awaited: true, joined: 1, synced: true}, false},
		{"nobody has asked for it, or an operator has decided", start{joined: 2, synced: true}, false},
		{"there was no room a minute ago", start{awaited: true, joined: 2, synced: true, last: past{tried: now.Add(-time.Minute), vain: 5}}, false},
		{"there was none a while ago", start{awaited: true, joined: 2, synced: true, last: past{tried: now.Add(-tryAgain), vain: 5}}, true},
	} {
		if got := decideStart(tc.start, now); got != tc.want {
			t.Errorf("%s: %v", tc.name, got)
		}
	}
}

func TestAnotherTool(t *testing.T) {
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
		if got := anotherTool(tc.parameters); got != tc.want {
			t.Errorf("%v: %v", tc.parameters, got)
		}
	}
}

func TestStuck(t *testing.T) {
	var r readiness
	now := time.Now()
	for _, tc := range []struct {
		name    string
		after   time.Duration
		waiting int
		last    string
		want    bool
	}{
		{"the first look", 0, 3, "1", false},
		{"a minute later one more is stored", silentFor, 3, "2", false},
		{"some seconds later", silentFor + time.Second, 4, "2", false},
		{"none was stored for a minute", 2 * silentFor, 5, "2", false},
		{"nor for longer than PostgreSQL waits", silentFor + stuckAfter, 5, "2", true},
		{"all are stored", 2*silentFor + time.Second, 0, "7", false},
		{"one waits for the first time", 4 * silentFor, 0, "7", false},
		{"it has not waited for long", 4*silentFor + time.Second, 1, "7", false},
	} {
		if got := r.stuck(&api.ArchiveReport{Waiting: tc.waiting, Last: tc.last}, now.Add(tc.after)); got != tc.want {
			t.Errorf("%s: %v", tc.name, got)
		}
	}
}

func TestDecideMissed(t *testing.T) {
	at := func(name string) pgbackrest.Segment {
		s, err := pgbackrest.ParseSegment(name)
		must(t, err)
		return s
	}
	archive := func(names ...string) pgbackrest.Archive {
		a := pgbackrest.Archive{Segments: map[pgbackrest.Segment]time.Time{}, Forks: map[uint32]pgbackrest.Fork{}}
		for _, name := range names {
			a.Segments[at(name)] = time.Time{}
		}
		return a
	}
	has := archive("000000010000000000000001", "000000010000000000000002", "000000010000000000000003", "000000020000000000000003")
	has.Forks[2] = pgbackrest.Fork{Parent: 1}
	lacks := archive("000000010000000000000002")
	backups := []pgbackrest.Backup{{From: at("000000010000000000000002")}}
	want := []string{"00000002.history", "000000010000000000000003", "000000020000000000000003"}
	if got := decideMissed(has, lacks, backups); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	if got := decideMissed(has, lacks, nil); got != nil {
		t.Errorf("without a backup %v are missed", got)
	}
}
