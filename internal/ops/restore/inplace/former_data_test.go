package inplace

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/model/clocks"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops/restore/selection"
	"pgha/internal/ops/restore/worker"
	"pgha/tests/kit/must"
	"pgha/tests/kit/restoretest"
)

func TestDecideFormerExpiry(t *testing.T) {
	const gb = 1 << 30
	now := time.Now()
	ago := func(d time.Duration) time.Time { return now.Add(-d) }
	first := selection.Fork{At: ago(6 * 24 * time.Hour), Node: "n1", Aside: "a"}
	second := selection.Fork{At: ago(time.Hour), Node: "n1", Aside: "b"}
	old := selection.Fork{At: ago(8 * 24 * time.Hour), Node: "n1", Aside: "a"}
	deleted := old
	deleted.Deleted = true
	for _, tc := range []struct {
		name        string
		forks       []selection.Fork
		now         *operation
		free, total uint64
		want        string
	}{
		{"nothing was moved aside", nil, nil, 0, 100 * gb, ""},
		{"there is time and room", []selection.Fork{first, second}, nil, 50 * gb, 100 * gb, ""},
		{"its time is over", []selection.Fork{old, second}, nil, 50 * gb, 100 * gb, "a"},
		{"a restore is under way, and may need it", []selection.Fork{old}, &operation{}, 0, 100 * gb, ""},
		{"it was removed", []selection.Fork{deleted}, nil, 0, 100 * gb, ""},
		{"the disk fills: the oldest goes first", []selection.Fork{first, second}, nil, 9 * gb, 100 * gb, "a"},
		{"the disk is small, and half empty", []selection.Fork{first}, nil, 5 * gb, 10 * gb, ""},
		{"the disk is large, and 5 % are much", []selection.Fork{first}, nil, 50 * gb, 1000 * gb, ""},
		{"nobody knows how large the disk is", []selection.Fork{first}, nil, 0, 0, ""},
		{"a way back has left newer data there", []selection.Fork{old, {At: ago(time.Hour), Node: "n1", Aside: "a"}},
			nil, 50 * gb, 100 * gb, ""},
		{"it is on another node", []selection.Fork{{At: old.At, Node: "n2", Aside: "a"}}, nil, 0, 100 * gb, ""},
		{"an earlier version has not said where it is", []selection.Fork{{At: old.At}}, nil, 0, 100 * gb, ""},
	} {
		if got, reason := decideFormerExpiry(tc.now, restoreState{Forks: tc.forks}.formerDataOn("n1"), true,
			tc.free, tc.total, now); got != tc.want || (got == "") != (reason == "") {
			t.Errorf("%s: %q goes (%s), want %q", tc.name, got, reason, tc.want)
		}
	}
	if got, _ := decideFormerExpiry(nil, restoreState{Forks: []selection.Fork{old}}.formerDataOn("n1"), false, 0, 100*gb, now); got != "" {
		t.Errorf("%q goes while there is no other data", got)
	}

	last := &operation{Node: "n1", Aside: "b", To: "latest"}
	if u := (restoreState{Last: last, Forks: []selection.Fork{first, second}}).undoStatus(); u == nil ||
		!u.Until.Equal(second.At.Add(formerDataTTL)) {
		t.Errorf("the way back is shown as %+v", u)
	}
	second.Deleted = true
	undone := *last
	undone.Undo = true
	for name, c := range map[string]restoreState{"it was removed": {Last: last, Forks: []selection.Fork{first, second}},
		"it was gone": {Last: &undone, Forks: []selection.Fork{first}}, "there was no restore": {}} {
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

func TestCleanupProblemClearsWithoutFormerData(t *testing.T) {
	n := node.New(config.Paths{}, config.File{Name: "n1"}, config.State{}, slog.New(slog.DiscardHandler), node.Deps{})
	n.Problem(api.CodeFormerData, errors.New("busy"))
	job := (&formerDataCleaner{n: n, state: NewStore(n)}).formerDataJob()
	if job.While() {
		t.Error("the cleanup runs without former data")
	}
	job.Stop()
	if len(n.Problems()) > 0 {
		t.Errorf("the node still reports %v", n.Problems())
	}
}

func TestFormerDataOutlastsDamage(t *testing.T) {
	parent := t.TempDir()
	n := node.New(config.Paths{}, config.File{Name: "n1"}, config.State{}, slog.New(slog.DiscardHandler), node.Deps{})
	n.Config.Postgres.DataDir = filepath.Join(parent, "data")
	restoretest.WithEtcd(t, n)
	m := &formerDataCleaner{n: n, state: NewStore(n), jobs: worker.NewJobs(n)}
	m.jobs.Open()
	former := formerData{"data.aside", time.Now().Add(-2 * formerDataTTL)}
	restoretest.WriteMinimalData(t, filepath.Join(parent, former.name))
	must.Succeed(t, m.state.save(t.Context(), restoreState{Forks: []selection.Fork{{At: former.at, Node: "n1", Aside: former.name}}}, 0))
	expectKept := func(when string, want bool) {
		t.Helper()
		refusal := m.expireFormerData(t.Context(), &formerDataWatch{former, former.at})
		if _, err := os.Stat(filepath.Join(parent, former.name)); (err == nil) != want {
			t.Fatalf("%s: kept is %t, %v", when, !want, refusal)
		}
	}
	expectKept("the live data is lost", true)
	restoretest.WriteMinimalData(t, n.Config.Postgres.DataDir)
	must.Succeed(t, os.RemoveAll(filepath.Join(n.Config.Postgres.DataDir, "base")))
	expectKept("the live data has lost base", true)
	restoretest.WriteMinimalData(t, n.Config.Postgres.DataDir)
	n.SetWorld(node.World{Data: map[string]api.DataState{"n1": {Reported: "invalid page"}}})
	expectKept("the primary is damaged", true)
	n.SetWorld(node.World{})
	expectKept("the primary is intact", false)
}

func TestDecideFormerAge(t *testing.T) {
	const day = 24 * time.Hour
	for _, tc := range []struct {
		name                           string
		state                          clocks.State
		byDate, atFirst, watched, want time.Duration
	}{
		{"the majority confirms the date", clocks.Confirmed, 8 * day, 8 * day, 0, 8 * day},
		{"a wrong clock", clocks.Wrong, 21 * day, 20 * day, day, day},
		{"a disputed clock", clocks.Disputed, 21 * day, 20 * day, day, day},
		{"a single clock is stepped", clocks.Unconfirmed, 22 * day, day, day, 2 * day},
		{"a single host has just started", clocks.Unconfirmed, 20 * day, 20 * day, time.Minute, time.Minute},
		{"and its clock was corrected", clocks.Unconfirmed, 2 * day, 20 * day, day, 2 * day},
		{"a single host that was restarted", clocks.Unconfirmed, 7 * day, 6 * day, day, 7 * day},
		{"a date in the future", clocks.Confirmed, -300 * day, -307 * day, 7 * day, 7 * day},
	} {
		if got := decideFormerAge(tc.byDate, tc.atFirst, tc.watched, clocks.Verdict{State: tc.state}); got != tc.want {
			t.Errorf("%s: got %s, want %s", tc.name, got, tc.want)
		}
	}
}
