package restore

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"pgha/api"
)

func TestDecideRuns(t *testing.T) {
	for _, tc := range []struct {
		phase           phase
		primary, others bool
	}{
		{"", true, true},
		{phaseReplicas, true, false},
		{phaseRestore, false, false},
		{phasePlace, false, false},
		{phaseStart, true, false},
		{phaseFollow, true, true},
		{"of a later version", false, false},
	} {
		j := &journey{Phase: tc.phase, Node: "n1"}
		if tc.phase == "" {
			j = nil
		}
		if got := decideRuns(j, "n1"); got != tc.primary {
			t.Errorf("%q: the primary's runs %v", tc.phase, got)
		}
		if got := decideRuns(j, "n2"); got != tc.others {
			t.Errorf("%q: a replica's runs %v", tc.phase, got)
		}
	}
}

func TestDecideStep(t *testing.T) {
	at := target{at: date(t, "2026-12-21 14:02:59+00")}
	other := target{point: "p"}
	under := func(p phase, undo bool) course {
		j := &journey{Phase: p, Node: "n1", To: at.String(), Undo: undo}
		if undo {
			j.To = ""
		}
		return course{Now: j}
	}
	voters := []api.MemberStatus{{Name: "n1", Etcd: api.EtcdVoter}, {Name: "n2", Etcd: api.EtcdVoter}, {Name: "w", Etcd: api.EtcdVoter}}
	done := func(undo bool) course { return course{Last: &journey{Node: "n1", Undo: undo}} }
	for _, tc := range []struct {
		name string
		wish
		want step
		err  string // in place of that
	}{
		{"the first", wish{to: at, leader: "n1"}, stepBegin, ""},
		{"another one after it", wish{course: done(false), to: at, leader: "n1"}, stepBegin, ""},
		{"no primary, and nobody was", wish{to: at}, "", "there is no primary"},
		{"no primary, for a time", wish{to: at, owner: "n1"}, stepBegin, ""},
		{"no primary, for the newest state", wish{owner: "n1"}, "", "what was written last may be on its disk alone"},
		{"paused", wish{to: at, leader: "n1", paused: true}, "", "pgha resume, then repeat"},
		{"a replica is away", wish{to: at, leader: "n1", silent: []string{"n2"}}, "", "n2 does not answer, and its newer data must not come back later: start it, or pgha member remove n2"},

		{"a voter is away", wish{to: at, leader: "n1", silent: []string{"n2"}, members: voters}, "", "pgha member remove n2 --allow-even"},

		{"it was cut off: the same", wish{course: under(phaseRestore, false), to: at}, stepGoOn, ""},
		{"it was cut off, and a replica is away", wish{course: under(phaseStart, false), to: at, silent: []string{"n2"}}, stepGoOn, ""},
		{"it was cut off: another one", wish{course: under(phaseRestore, false), to: other}, "", `go on with pgha restore --to "2026-12-21 14:02:59+00", or go back with pgha restore undo`},
		{"it was cut off when the data was moved: another one", wish{course: under(phasePlace, false), to: other}, "", `go on with pgha restore --to "2026-12-21 14:02:59+00"`},
		{"the data was to be overwritten: another one", wish{course: course{Now: &journey{Phase: phasePlace, Node: "n1", To: at.String(), Discard: true}}, to: other}, stepGoOn, ""},
		{"it serves: another one", wish{course: under(phaseFollow, false), to: other, leader: "n1"}, stepBegin, ""},

		{"back, nothing was moved", wish{course: under(phaseReplicas, false), undo: true, leader: "n1"}, stepGoBack, ""},
		{"back, nothing runs", wish{course: under(phaseRestore, false), undo: true}, stepGoBack, ""},
		{"back, the data may be moved", wish{course: under(phasePlace, false), undo: true}, "", "go on with"},
		{"back, and the other state does not start", wish{course: under(phaseStart, false), undo: true}, stepBegin, ""},
		{"back, it serves", wish{course: under(phaseFollow, false), undo: true, leader: "n1"}, stepBegin, ""},
		{"back, it has ended", wish{course: done(false), undo: true, leader: "n1"}, stepBegin, ""},
		{"back, a replica is away", wish{course: done(false), undo: true, leader: "n1", silent: []string{"n2"}}, "", "n2 does not answer"},
		{"back, there was none", wish{undo: true, leader: "n1"}, "", "there is no restore to take back"},
		{"back twice", wish{course: done(true), undo: true, leader: "n1"}, stepDone, ""},

		{"its node was lost for good", wish{course: under(phasePlace, false), undo: true, gone: true, leader: "n2"}, stepGoBack, ""},
		{"that of the way back was", wish{course: under(phasePlace, true), undo: true, gone: true}, stepGoBack, ""},

		{"the way back was cut off: the same", wish{course: under(phaseRestore, true), undo: true}, stepGoOn, ""},
		{"the way back was cut off: a restore", wish{course: under(phaseRestore, true), to: at}, "", "go on with pgha restore undo"},
	} {
		got, err := decideStep(tc.wish)
		if tc.err != "" && (err == nil || !strings.Contains(err.Error(), tc.err)) || tc.err == "" && err != nil || got != tc.want {
			t.Errorf("%s: %q, %v", tc.name, got, err)
		}
	}
}

// Where the data is lost half-way, and another time is asked for, that is what is confirmed.
func TestGoOnElsewhere(t *testing.T) {
	now := &journey{Phase: phasePlace, To: "point:old", Discard: true}
	o := outlook{wish: wish{course: course{Now: now}, to: target{point: "new"}}, step: stepGoOn}
	if p := o.words(nil, time.Now()); !strings.Contains(p.Title, "the restore to point:new") {
		t.Errorf("the plan is: %s", p.Title)
	}
}

// A relative time is the same one when the same command is repeated.
func TestMeant(t *testing.T) {
	now := course{Now: &journey{To: "2026-01-02 03:04:05+00", Typed: "10 min ago"}}
	for text, want := range map[string]string{" 10 min ago": now.Now.To, "9 min ago": "9 min ago"} {
		if got := now.meant(text); got != want {
			t.Errorf("%q means %q, want %q", text, got, want)
		}
	}
	if got := (course{}).meant("10 min ago"); got != "10 min ago" {
		t.Errorf("without a restore it means %q", got)
	}
}

func TestBack(t *testing.T) {
	now, served, begun := &journey{Phase: phaseRestore}, &journey{Phase: phaseFollow}, &journey{Phase: phaseStart}
	for _, tc := range []struct {
		name string
		course
		want *journey
	}{
		{"the first", course{Now: now}, nil},
		{"after one that has ended", course{Now: now, Last: served}, nil},
		{"after one whose database was never served", course{Now: now, Last: begun}, begun},
		{"its node was lost for good", course{Now: begun, Last: begun}, nil},
	} {
		if got := tc.back(); got.Now != tc.want || got.Last != tc.Last {
			t.Errorf("%s: %+v", tc.name, got)
		}
	}
}

// TestExchange cuts the exchange of two directories off after each of its steps.
func TestExchange(t *testing.T) {
	write := func(dir, name, text string) {
		t.Helper()
		must(t, os.MkdirAll(dir, 0o700))
		must(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	for name, cut := range map[string]func(data, made, former string){
		"at once":           func(string, string, string) {},
		"the data is moved": func(data, _, former string) { must(t, os.Rename(data, former)) },
		"and an empty one is there": func(data, _, former string) {
			must(t, os.Rename(data, former))
			must(t, os.Mkdir(data, 0o700))
		},
		"both are moved": func(data, made, former string) {
			must(t, os.Rename(data, former))
			must(t, os.Rename(made, data))
		},
	} {
		dir := t.TempDir()
		data, made, former := filepath.Join(dir, "data"), filepath.Join(dir, "made"), filepath.Join(dir, "former")
		write(data, "old", "")
		write(data, markName, `{"id":"an earlier one"}`)
		write(made, "new", "")
		write(made, markName, `{"id":"this","timeline":7}`)
		cut(data, made, former)
		for range 2 {
			got, err := exchange(data, made, former, "this")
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
	data, made := filepath.Join(dir, "data"), filepath.Join(dir, "made")
	write(data, "old", "")
	write(made, "new", "") // it is not whole
	if _, err := exchange(data, made, filepath.Join(dir, "former"), "this"); err == nil {
		t.Error("data that is not whole has taken the place of what was there")
	}
	if _, err := os.Stat(filepath.Join(data, "old")); err != nil {
		t.Error(err)
	}
}

func TestWithoutRecovery(t *testing.T) {
	got := withoutRecovery("# Recovery settings\nrestore_command = 'pgbackrest archive-get %f \"%p\"'\nrecovery_target_time = '2026-12-21'\nRecovery_Target_Action='promote'\narchive_mode = 'on'\nwork_mem = '8MB'\n")
	if want := "# Recovery settings\narchive_mode = 'on'\nwork_mem = '8MB'\n"; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}
