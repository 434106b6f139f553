package restore

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/tests/kit/must"
)

func TestDecideFormerExpiry(t *testing.T) {
	const gb = 1 << 30
	now := time.Now()
	ago := func(d time.Duration) time.Time { return now.Add(-d) }
	first := timelineFork{At: ago(6 * 24 * time.Hour), Node: "n1", Aside: "a"}
	second := timelineFork{At: ago(time.Hour), Node: "n1", Aside: "b"}
	old := timelineFork{At: ago(8 * 24 * time.Hour), Node: "n1", Aside: "a"}
	deleted := old
	deleted.Deleted = true
	for _, tc := range []struct {
		name        string
		forks       []timelineFork
		now         *operation
		free, total uint64
		want        string
	}{
		{"nothing was moved aside", nil, nil, 0, 100 * gb, ""},
		{"there is time and room", []timelineFork{first, second}, nil, 50 * gb, 100 * gb, ""},
		{"its time is over", []timelineFork{old, second}, nil, 50 * gb, 100 * gb, "a"},
		{"a restore is under way, and may need it", []timelineFork{old}, &operation{}, 0, 100 * gb, ""},
		{"it was removed", []timelineFork{deleted}, nil, 0, 100 * gb, ""},
		{"the disk fills: the oldest goes first", []timelineFork{first, second}, nil, 9 * gb, 100 * gb, "a"},
		{"the disk is small, and half empty", []timelineFork{first}, nil, 5 * gb, 10 * gb, ""},
		{"the disk is large, and 5 % are much", []timelineFork{first}, nil, 50 * gb, 1000 * gb, ""},
		{"nobody knows how large the disk is", []timelineFork{first}, nil, 0, 0, ""},
		{"a way back has left newer data there", []timelineFork{old, {At: ago(time.Hour), Node: "n1", Aside: "a"}},
			nil, 50 * gb, 100 * gb, ""},
		{"it is on another node", []timelineFork{{At: old.At, Node: "n2", Aside: "a"}}, nil, 0, 100 * gb, ""},
		{"an earlier version has not said where it is", []timelineFork{{At: old.At}}, nil, 0, 100 * gb, ""},
	} {
		if got, reason := decideFormerExpiry(tc.now, restoreState{Forks: tc.forks}.formerDataOn("n1"), true,
			tc.free, tc.total, now); got != tc.want || (got == "") != (reason == "") {
			t.Errorf("%s: %q goes (%s), want %q", tc.name, got, reason, tc.want)
		}
	}
	if got, _ := decideFormerExpiry(nil, restoreState{Forks: []timelineFork{old}}.formerDataOn("n1"), false, 0, 100*gb, now); got != "" {
		t.Errorf("%q goes while there is no other data", got)
	}

	last := &operation{Node: "n1", Aside: "b", To: "latest"}
	if u := (restoreState{Last: last, Forks: []timelineFork{first, second}}).undoStatus(); u == nil ||
		!u.Until.Equal(second.At.Add(formerDataTTL)) {
		t.Errorf("the way back is shown as %+v", u)
	}
	second.Deleted = true
	undone := *last
	undone.Undo = true
	for name, c := range map[string]restoreState{"it was removed": {Last: last, Forks: []timelineFork{first, second}},
		"it was gone": {Last: &undone, Forks: []timelineFork{first}}, "there was no restore": {}} {
		if u := c.undoStatus(); u != nil {
			t.Errorf("%s: the way back is shown as %+v", name, u)
		}
	}
}

func TestDeleteDataDir(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data.aside-1")
	outside := filepath.Join(t.TempDir(), "kept")
	for _, d := range []string{dir + "/base", outside, dir + deletingSuffix + "/half"} { // left by an interrupted attempt
		if err := os.MkdirAll(d, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Symlink(outside, dir+"/link"); err != nil {
		t.Fatal(err)
	}
	for i, want := range []bool{true, true, false} {
		if existed, err := deleteDataDir(dir, dir+"/none"); err != nil || existed != want {
			t.Errorf("attempt %d: %v, %v", i, existed, err)
		}
	}
	if _, err := os.Stat(outside); err != nil {
		t.Errorf("what a link leads to: %v", err)
	}
}

func TestDeleteLinkedDirsKeepsOtherFiles(t *testing.T) {
	root := t.TempDir()
	path := func(name string) string { return filepath.Join(root, name) }
	link := func(data, name, to string) {
		must.Succeed(t, os.MkdirAll(filepath.Dir(filepath.Join(path(data), name)), 0o700))
		must.Succeed(t, os.Symlink(path(to), filepath.Join(path(data), name)))
	}
	deleted := []string{"fast/PG_15_202209061", "own/pgha.20261220T100000-2", "wal/000000010000000000000001", "wal/archive_status"}
	retained := []string{"fast/notes",
		"fast/pgha.20261221T100000-1/PG_15_202209061", "shared/PG_15_202209061", "wal/pgha.20261221T100000-pg_wal"}
	for _, d := range append(deleted, retained...) {
		must.Succeed(t, os.MkdirAll(path(d), 0o700))
	}
	link("former", "pg_tblspc/1", "fast")
	link("former", "pg_tblspc/2", "own/pgha.20261220T100000-2")
	link("former", "pg_tblspc/3", "shared")
	link("former", "pg_wal", "wal")
	link("living", "pg_tblspc/1", "fast/pgha.20261221T100000-1")
	link("living", "pg_tblspc/3", "shared")

	for range 2 {
		must.Succeed(t, deleteLinkedDirs(path("former"), path("living")))
	}
	for _, d := range deleted {
		if _, err := os.Stat(path(d)); !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%s was not removed: %v", d, err)
		}
	}
	for _, d := range retained {
		if _, err := os.Stat(path(d)); err != nil {
			t.Errorf("%s: %v", d, err)
		}
	}
}

func TestCleanupProblemClearsWithoutFormerData(t *testing.T) {
	n := node.New(config.Paths{}, config.File{Name: "n1"}, config.State{}, slog.New(slog.DiscardHandler), node.Deps{})
	n.Problem(api.CodeFormerData, errors.New("busy"))
	job := New(n, Deps{}).formerDataJob()
	if job.While() {
		t.Error("the cleanup runs without former data")
	}
	job.Stop()
	if len(n.Problems()) > 0 {
		t.Errorf("the node still reports %v", n.Problems())
	}
}

// writeMinimalData writes the files by which a data directory counts as complete.
func writeMinimalData(t *testing.T, dir string) {
	t.Helper()
	control, err := binary.Append(nil, binary.NativeEndian, struct {
		SystemID                uint64
		Version, Catalog, State uint32
	}{7000000000000000001, 1300, 202209061, 1})
	must.Succeed(t, err)
	for _, name := range []string{"base/5/PG_VERSION", "global/pg_filenode.map", "pg_xact/0000", "pg_multixact/offsets/0000",
		"pg_multixact/members/0000", "pg_wal/000000010000000000000001"} {
		must.Succeed(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700))
		must.Succeed(t, os.WriteFile(filepath.Join(dir, name), []byte("content"), 0o600))
	}
	must.Succeed(t, os.WriteFile(filepath.Join(dir, "global", "pg_control"), control, 0o600))
	must.Succeed(t, os.WriteFile(filepath.Join(dir, "PG_VERSION"), []byte("15\n"), 0o600))
}

func TestFormerDataOutlastsDamage(t *testing.T) {
	parent := t.TempDir()
	n := node.New(config.Paths{}, config.File{Name: "n1"}, config.State{}, slog.New(slog.DiscardHandler), node.Deps{})
	n.Config.Postgres.DataDir = filepath.Join(parent, "data")
	withEtcd(t, n)
	m := New(n, Deps{})
	m.currentJob = "" // the cleanup at startup has ended
	former := formerData{"data.aside", time.Now().Add(-2 * formerDataTTL)}
	writeMinimalData(t, filepath.Join(parent, former.name))
	must.Succeed(t, m.saveState(t.Context(), restoreState{Forks: []timelineFork{{At: former.at, Node: "n1", Aside: former.name}}}, 0))
	expectKept := func(when string, want bool) {
		t.Helper()
		refusal := m.expireFormerData(t.Context(), &formerDataWatch{former, former.at})
		if _, err := os.Stat(filepath.Join(parent, former.name)); (err == nil) != want {
			t.Fatalf("%s: kept is %t, %v", when, !want, refusal)
		}
	}
	expectKept("the live data is lost", true)
	writeMinimalData(t, n.Config.Postgres.DataDir)
	must.Succeed(t, os.RemoveAll(filepath.Join(n.Config.Postgres.DataDir, "base")))
	expectKept("the live data has lost base", true)
	writeMinimalData(t, n.Config.Postgres.DataDir)
	n.SetWorld(node.World{Data: map[string]api.DataState{"n1": {Reported: "invalid page"}}})
	expectKept("the primary is damaged", true)
	n.SetWorld(node.World{})
	expectKept("the primary is intact", false)
}
