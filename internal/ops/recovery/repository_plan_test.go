package recovery

import (
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/node/selffence"
	"pgha/internal/pg/pgbackrest"
)

func TestRepositoryDecisions(t *testing.T) {
	ahead, diverged := pgbackrest.Continuation{Timeline: 1, Files: 2}, pgbackrest.Continuation{Timeline: 2, Broken: true}
	later, leaves := selffence.Generation{Number: 2}, dataStep{fork: true, leavesArchive: true}
	for name, tc := range map[string]struct {
		view          repositoryView
		choice        api.RepositoryChoice
		allowLoss     bool
		refusal, plan string
		step          dataStep
	}{
		"the node is current":  {},
		"the archive is ahead": {view: repositoryView{newer: ahead}, plan: "are replayed", step: dataStep{fork: true, replay: true}},
		"its commits are declined": {view: repositoryView{newer: ahead}, choice: api.RepositoryChoice{NoReplay: true},
			plan: "are lost", step: leaves},
		"diverged":               {view: repositoryView{newer: diverged}, refusal: "--allow-data-loss"},
		"diverged, and accepted": {view: repositoryView{newer: diverged}, allowLoss: true, plan: "cannot replay", step: leaves},
		"a later generation": {view: repositoryView{later: later}, allowLoss: true, choice: api.RepositoryChoice{TakeOver: true},
			refusal: "--overrule"},
		"it is overruled": {view: repositoryView{later: later}, choice: api.RepositoryChoice{Overrule: true},
			plan: "All its commits are lost", step: dataStep{leavesArchive: true}},
		"unreachable after a boot":      {view: repositoryView{problem: "no answer"}, plan: "no answer", step: leaves},
		"unreachable on a running node": {view: repositoryView{problem: "no answer", isRunning: true}, plan: "no answer"},
		"a recent write":                {view: repositoryView{listed: pgbackrest.Archive{Alive: time.Unix(1000, 0)}}, plan: "watches it"},
	} {
		v := tc.view
		v.external, v.archive, v.end.LSN = true, "17-1", 1
		refusal := decideRepository(v, tc.choice, tc.allowLoss)
		if (refusal == "") != (tc.refusal == "") || !strings.Contains(refusal, tc.refusal) {
			t.Errorf("%s: the refusal is %q", name, refusal)
		}
		plan, step := strings.Join(v.describe(tc.choice, time.Unix(1010, 0)), " "), decideDataStep(v, tc.choice)
		if refusal == "" && (step != tc.step || (plan == "") != (tc.plan == "") || !strings.Contains(plan, tc.plan)) {
			t.Errorf("%s: got %+v and %q", name, step, plan)
		}
	}
}

func TestOverruledTimelinesAreNotReplayed(t *testing.T) {
	v := repositoryView{later: selffence.Generation{Number: 2, At: time.Unix(10, 0)}}
	v.end.Timeline = 1
	v.listed.Segments = map[pgbackrest.Segment]time.Time{
		{Timeline: 2}:   time.Unix(9, 0),  // a failover
		{Timeline: 3}:   time.Unix(11, 0), // a disaster recovery
		{Timeline: 101}: time.Unix(9, 0),  // a copy whose clock is ahead
	}
	if got := v.highestOwnTimeline(); got != 2 {
		t.Errorf("got timeline %d", got)
	}
}

func TestDecideTookOver(t *testing.T) {
	for _, tc := range []struct {
		pause          time.Duration
		overrule, want bool
	}{{pgbackrest.IdleTimeout, false, true}, {pgbackrest.MaxPause, false, true}, {time.Hour, false, false}, {time.Hour, true, true}} {
		if got := decideTookOver(api.RepositoryChoice{Overrule: tc.overrule}, tc.pause); got != tc.want {
			t.Errorf("%+v: got %t", tc, got)
		}
	}
}
