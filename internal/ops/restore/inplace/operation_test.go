package inplace

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/ops/restore/engine"
	"pgha/internal/ops/restore/rescue"
	"pgha/internal/ops/restore/target"
	"pgha/tests/kit/must"
	"pgha/tests/kit/restoretest"
)

func TestDecideMayRun(t *testing.T) {
	for _, tc := range []struct {
		phase           phase
		primary, others bool
	}{
		{"", true, true},
		{phaseStopReplicas, true, false},
		{phaseRestore, false, false},
		{phaseSwap, false, false},
		{phaseStart, true, false},
		{phaseFollow, true, true},
		{"of a later version", false, false},
	} {
		op := &operation{Phase: tc.phase, Node: "n1"}
		if tc.phase == "" {
			op = nil
		}
		if got := decideMayRun(op, "n1"); got != tc.primary {
			t.Errorf("%q: the primary's runs %v", tc.phase, got)
		}
		if got := decideMayRun(op, "n2"); got != tc.others {
			t.Errorf("%q: a replica's runs %v", tc.phase, got)
		}
	}
}

func TestDecideStep(t *testing.T) {
	at := target.Target{At: restoretest.Date(t, "2026-12-21 14:02:59+00")}
	other := target.Target{Point: "p"}
	inPhase := func(p phase, undo bool) restoreState {
		op := &operation{Phase: p, Node: "n1", To: at.String(), Undo: undo}
		if undo {
			op.To = ""
		}
		return restoreState{Current: op}
	}
	voters := []api.MemberStatus{{Name: "n1", Etcd: api.EtcdVoter}, {Name: "n2", Etcd: api.EtcdVoter}, {Name: "w", Etcd: api.EtcdVoter}}
	done := func(undo bool) restoreState { return restoreState{Last: &operation{Node: "n1", Undo: undo}} }
	for _, tc := range []struct {
		name string
		request
		want step
		err  string // expected instead of want
	}{
		{"the first", request{to: at, leader: "n1"}, stepBegin, ""},
		{"another one after it", request{restoreState: done(false), to: at, leader: "n1"}, stepBegin, ""},
		{"no primary, and nobody was", request{to: at}, "", "there is no primary"},
		{"no primary, for a time", request{to: at, gateOwner: "n1"}, stepBegin, ""},
		{"no primary, for the newest state",
			request{gateOwner: "n1", outage: rescue.Outage{Nodes: []rescue.DataNode{{Name: "n1", InService: true}}}},
			"", "the data on n1 may have commits"},
		{"paused", request{to: at, leader: "n1", paused: true}, "", "pgha resume, then repeat"},
		{"a replica is away", request{to: at, leader: "n1", unreachable: []string{"n2"}}, "",
			"n2 does not answer, and must not return later with its newer data: start it, or pgha member remove n2"},

		{"a voter is away", request{to: at, leader: "n1", unreachable: []string{"n2"}, members: voters},
			"", "pgha member remove n2 --allow-even"},

		{"it was cut off: the same", request{restoreState: inPhase(phaseRestore, false), to: at}, stepResume, ""},
		{"it was cut off, and a replica is away",
			request{restoreState: inPhase(phaseStart, false), to: at, unreachable: []string{"n2"}}, stepResume, ""},
		{"it was cut off: another one", request{restoreState: inPhase(phaseRestore, false), to: other}, "",
			`resume with pgha restore --to "2026-12-21 14:02:59+00", or cancel with pgha restore undo`},
		{"it was cut off when the data was moved: another one", request{restoreState: inPhase(phaseSwap, false), to: other}, "",
			`resume with pgha restore --to "2026-12-21 14:02:59+00"`},
		{"the data was to be overwritten: another one",
			request{restoreState: restoreState{Current: &operation{Phase: phaseSwap, Node: "n1", To: at.String(), Discard: true}},
				to: other}, stepResume, ""},
		{"it serves: another one", request{restoreState: inPhase(phaseFollow, false), to: other, leader: "n1"}, stepBegin, ""},

		{"back, nothing was moved", request{restoreState: inPhase(phaseStopReplicas, false), undo: true, leader: "n1"}, stepAbort, ""},
		{"back, nothing runs", request{restoreState: inPhase(phaseRestore, false), undo: true}, stepAbort, ""},
		{"back, the data may be moved", request{restoreState: inPhase(phaseSwap, false), undo: true}, "", "resume with"},
		{"back, and the other state does not start", request{restoreState: inPhase(phaseStart, false), undo: true}, stepBegin, ""},
		{"back, it serves", request{restoreState: inPhase(phaseFollow, false), undo: true, leader: "n1"}, stepBegin, ""},
		{"back, it has ended", request{restoreState: done(false), undo: true, leader: "n1"}, stepBegin, ""},
		{"back, a replica is away", request{restoreState: done(false), undo: true, leader: "n1", unreachable: []string{"n2"}},
			"", "n2 does not answer"},
		{"back, there was none", request{undo: true, leader: "n1"}, "", "there is no restore to undo"},
		{"back twice", request{restoreState: done(true), undo: true, leader: "n1"}, stepDone, ""},

		{"its node was lost for good", request{restoreState: inPhase(phaseSwap, false), undo: true, nodeRemoved: true, leader: "n2"},
			stepAbort, ""},
		{"that of the way back was", request{restoreState: inPhase(phaseSwap, true), undo: true, nodeRemoved: true}, stepAbort, ""},

		{"the way back was cut off: the same", request{restoreState: inPhase(phaseRestore, true), undo: true}, stepResume, ""},
		{"the way back was cut off: a restore", request{restoreState: inPhase(phaseRestore, true), to: at},
			"", "resume with pgha restore undo"},
	} {
		got, err := decideStep(tc.request)
		hasWrongError := (err == nil) != (tc.err == "") || (err != nil && !strings.Contains(err.Error(), tc.err))
		if hasWrongError || got != tc.want {
			t.Errorf("%s: %q, %v", tc.name, got, err)
		}
	}
}

// If the target changes after a partial overwrite, the operator must confirm the new target.
func TestResumePlanShowsNewTarget(t *testing.T) {
	current := &operation{Phase: phaseSwap, To: "point:old", Discard: true}
	o := preflight{request: request{restoreState: restoreState{Current: current}, to: target.Target{Point: "new"}}, step: stepResume}
	if p := o.describe(nil, time.Now()); !strings.Contains(p.Title, "the restore to point:new") {
		t.Errorf("the plan is: %s", p.Title)
	}
}

// A repeated command must resolve a relative time to the same target.
func TestResolveTarget(t *testing.T) {
	current := restoreState{Current: &operation{To: "2026-01-02 03:04:05+00", RawTo: "10 min ago"}}
	for text, want := range map[string]string{" 10 min ago": current.Current.To, "9 min ago": "9 min ago"} {
		if got := current.resolveTarget(text); got != want {
			t.Errorf("%q means %q, want %q", text, got, want)
		}
	}
	if got := (restoreState{}).resolveTarget("10 min ago"); got != "10 min ago" {
		t.Errorf("without a restore it means %q", got)
	}
}

func TestStateAfterAbort(t *testing.T) {
	current, served, starting := &operation{Phase: phaseRestore}, &operation{Phase: phaseFollow}, &operation{Phase: phaseStart}
	for _, tc := range []struct {
		name string
		restoreState
		want *operation
	}{
		{"the first", restoreState{Current: current}, nil},
		{"after one that has ended", restoreState{Current: current, Last: served}, nil},
		{"after one whose database was never served", restoreState{Current: current, Last: starting}, starting},
		{"its node was lost for good", restoreState{Current: starting, Last: starting}, nil},
	} {
		if got := tc.afterAbort(); got.Current != tc.want || got.Last != tc.Last {
			t.Errorf("%s: %+v", tc.name, got)
		}
	}
}

// TestSwapDirsResumes interrupts the swap after each step.
func TestSwapDirsResumes(t *testing.T) {
	write := func(dir, name, text string) {
		t.Helper()
		must.Succeed(t, os.MkdirAll(dir, 0o700))
		must.Succeed(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	for name, interrupt := range map[string]func(data, restored, former string){
		"at once":           func(string, string, string) {},
		"the data is moved": func(data, _, former string) { must.Succeed(t, os.Rename(data, former)) },
		"and an empty one is there": func(data, _, former string) {
			must.Succeed(t, os.Rename(data, former))
			must.Succeed(t, os.Mkdir(data, 0o700))
		},
		"both are moved": func(data, restored, former string) {
			must.Succeed(t, os.Rename(data, former))
			must.Succeed(t, os.Rename(restored, data))
		},
	} {
		dir := t.TempDir()
		data, restored, former := filepath.Join(dir, "data"), filepath.Join(dir, "made"), filepath.Join(dir, "former")
		write(data, "old", "")
		write(data, engine.MarkerFile, `{"id":"an earlier one"}`)
		write(restored, "new", "")
		write(restored, engine.MarkerFile, `{"id":"this","timeline":7}`)
		interrupt(data, restored, former)
		for range 2 {
			got, err := swapDirs(data, restored, former, "this")
			if err != nil || got.Timeline != 7 {
				t.Errorf("%s: %+v, %v", name, got, err)
			}
		}
		for _, file := range []string{filepath.Join(data, "new"), filepath.Join(former, "old")} {
			if _, err := os.Stat(file); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
	}

	dir := t.TempDir()
	data, restored := filepath.Join(dir, "data"), filepath.Join(dir, "made")
	write(data, "old", "")
	write(restored, "new", "") // no marker, so incomplete
	if _, err := swapDirs(data, restored, filepath.Join(dir, "former"), "this"); err == nil {
		t.Error("data that is not whole has taken the place of what was there")
	}
	if _, err := os.Stat(filepath.Join(data, "old")); err != nil {
		t.Error(err)
	}
}
