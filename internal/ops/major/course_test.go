package major

import (
	"context"
	"errors"
	"log/slog"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pgha/api"
	"pgha/internal/model/config"
	"pgha/internal/node"
)

func TestDecideMode(t *testing.T) {
	for _, c := range []struct {
		phase          phase
		node, keeper   mode
		third          mode
		nodeM, keeperM int
	}{
		{"", runs, runs, runs, 0, 0},
		{phaseReady, runs, alone, alone, 15, 15},
		{phaseHalt, down, alone, alone, 15, 15},
		{phaseLink, down, down, down, 15, 15},
		{phaseGaveUp, runs, runs, runs, 15, 15},
		{phaseStart, runs, down, down, 17, 15},
		{phaseCopy, runs, runs, runs, 17, 17},
		{phaseKept, runs, runs, runs, 17, 17},
		{phaseTurn, runs, runs, runs, 17, 17},
		{phaseLeave, down, down, down, 0, 0},
		{phaseBack, down, runs, down, 0, 15},
		{phaseFollow, runs, runs, runs, 15, 15},
	} {
		at := course{Phase: c.phase, From: 15, To: 17, Node: "n1", Keeper: "n2"}
		for name, want := range map[string]mode{"n1": c.node, "n2": c.keeper, "n3": c.third} {
			if got := decideMode(at, name); got != want {
				t.Errorf("%q: on %s %d, want %d", c.phase, name, got, want)
			}
		}
		if got := decideMajor(at, "n1"); got != c.nodeM {
			t.Errorf("%q: n1 goes by %d, want %d", c.phase, got, c.nodeM)
		}
		if got := decideMajor(at, "n2"); got != c.keeperM {
			t.Errorf("%q: n2 goes by %d, want %d", c.phase, got, c.keeperM)
		}
	}
}

// TestNeverTwo: at most one version can take writes in any phase, and where the old one may
// run without a word of the operator the new one never has.
func TestNeverTwo(t *testing.T) {
	for _, p := range []phase{phaseReady, phaseHalt, phaseLink, phaseGaveUp, phaseStart, phaseCopy, phaseKept, phaseTurn, phaseLeave, phaseBack, phaseFollow} {
		c := course{Phase: p, From: 15, To: 17, Node: "n1", Keeper: "n2"}
		majors := map[int]bool{}
		for _, name := range []string{"n1", "n2", "n3"} {
			if decideMode(c, name) == runs {
				majors[decideMajor(c, name)] = true
			}
		}
		if len(majors) > 1 {
			t.Errorf("in phase %q nodes run %v", p, majors)
		}
		if c.takesBack() && majors[17] {
			t.Errorf("phase %q can be taken back, and the new version runs", p)
		}
	}
}

func TestDecideNext(t *testing.T) {
	for _, c := range []struct {
		phase phase
		seen  seen
		want  phase
	}{
		{phaseReady, seen{"n1", true}, ""},
		{phaseHalt, seen{"", false}, ""},
		{phaseLink, seen{"", false}, ""},
		{phaseStart, seen{"", false}, ""},
		{phaseStart, seen{"n1", false}, phaseCopy},
		{phaseCopy, seen{"n1", false}, ""},
		{phaseCopy, seen{"", true}, ""},
		{phaseCopy, seen{"n1", true}, phaseKept},
		{phaseKept, seen{"n1", true}, ""},
		{phaseLeave, seen{"", false}, ""},
		{phaseBack, seen{"n1", false}, ""},
		{phaseBack, seen{"n2", false}, phaseFollow},
		{phaseFollow, seen{"n2", true}, ""},
	} {
		if got := decideNext(course{Phase: c.phase, Node: "n1", Keeper: "n2"}, c.seen); got != c.want {
			t.Errorf("%q with %+v: %q, want %q", c.phase, c.seen, got, c.want)
		}
	}
}

// TestResume: a cluster that begins anew goes on with the database that it has, but for one that an
// upgrade has given up and nobody has chosen.
func TestResume(t *testing.T) {
	now := time.Now()
	up := course{Phase: phaseKept, From: 15, To: 17, OldID: "old", NewID: "new", Node: "n1", Keeper: "n2", Lacks: map[string]string{"a": "1"}}
	for _, tc := range []struct {
		name   string
		was    course
		id     string
		major  int
		chosen bool
		want   *course
	}{
		{"a backup of before the upgrade", up, "old", 15, true, &course{Phase: phaseFollow, From: 15, To: 17, Lacks: up.Lacks, Changed: now}},
		{"the same, and there is no way back any more", course{Changed: now}, "old", 15, true, &course{Phase: phaseFollow, From: 15, Changed: now}},
		{"a snapshot of before the upgrade", course{}, "new", 17, false, &course{Phase: phaseFollow, From: 17, Changed: now}},
		{"a snapshot of after it, where the old data is", up, "old", 15, false, nil},
	} {
		got, ok := tc.was.resume(tc.id, tc.major, tc.chosen, now)
		if ok != (tc.want != nil) || ok && !reflect.DeepEqual(got, *tc.want) {
			t.Errorf("%s: %+v, %t", tc.name, got, ok)
		}
		if ok && (decideMajor(got, "n1") != tc.major || decideMode(got, "n1") != runs || strings.Contains(got.shown().String(), " 0")) {
			t.Errorf("%s: the node goes by PostgreSQL %d, and says %s", tc.name, decideMajor(got, "n1"), got.shown())
		}
	}
}

func TestDirOf(t *testing.T) {
	for dir, want := range map[string]string{
		"/var/lib/pgha/postgres/15/data": "/var/lib/pgha/postgres/17/data",
		"/var/lib/postgresql/15/main/":   "/var/lib/postgresql/17/main",
		"/15/pg/15/main":                 "/15/pg/17/main",
		"/data/pg":                       "",
		"/data/pg15":                     "",
	} {
		if got, err := dirOf(dir, 15, 17); got != want || (err == nil) != (want != "") {
			t.Errorf("%s: %q, %v; want %q", dir, got, err, want)
		}
	}
}

// Whoever serves no more leaves it to the next one to tell what is wrong.
func TestFormerPrimaryIsSilent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := node.New(config.Paths{}, config.File{Name: "n1"}, config.State{}, slog.New(slog.DiscardHandler), node.Host{})
		m := New(n, Host{Owns: func() bool { return false }})
		m.course.Knows(course{Phase: phaseCopy})
		for _, part := range []api.Code{api.CodeMajorUpgradeStep, api.CodeMajorUpgradeAnalyze} {
			n.Problem(part, errors.New("the store does not answer"))
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := m.Carry(ctx); err != nil || len(n.Problems()) > 0 {
			t.Errorf("%v, %v", err, n.Problems())
		}
	})
}
