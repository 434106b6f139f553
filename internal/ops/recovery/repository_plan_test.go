package recovery

import (
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/base/wal"
	"pgha/internal/node"
	"pgha/internal/node/selffence"
	"pgha/internal/pg/pgbackrest"
)

func TestRepositoryDecisions(t *testing.T) {
	ahead := comparison{newer: pgbackrest.Continuation{Timeline: 1, Files: 2}}
	diverged := comparison{newer: pgbackrest.Continuation{Timeline: 2, Broken: true}}
	unfetched := comparison{newer: diverged.newer, fetchProblem: "no answer"}
	later, leaves := selffence.Generation{Number: 2}, dataStep{fork: true, leavesArchive: true}
	for name, tc := range map[string]struct {
		view          repositoryView
		choice        api.RepositoryChoice
		needsFlag     bool
		refusal, plan string // with the flag
		step          dataStep
	}{
		"the node is current": {},
		"the archive is ahead": {view: repositoryView{comparison: ahead}, needsFlag: true,
			plan: "are replayed", step: dataStep{fork: true, replay: true}},
		"its commits are declined": {view: repositoryView{comparison: ahead}, choice: api.RepositoryChoice{NoReplay: true},
			needsFlag: true, plan: "are lost", step: leaves},
		"diverged":           {view: repositoryView{comparison: diverged}, needsFlag: true, plan: "cannot replay", step: leaves},
		"a file is not read": {view: repositoryView{comparison: unfetched}, refusal: "--no-replay"},
		"a file is not read, and its commits are declined": {view: repositoryView{comparison: unfetched},
			choice: api.RepositoryChoice{NoReplay: true}, needsFlag: true, plan: "could not be checked (no answer)", step: leaves},
		"not compared": {view: repositoryView{comparison: comparison{skipped: "of a fault"}}, needsFlag: true, plan: "because of a fault"},
		"not compared, and watched": {view: repositoryView{comparison: comparison{skipped: "of a fault"},
			listed: pgbackrest.Archive{Alive: time.Unix(1000, 0)}}, needsFlag: true, plan: "watches it"},
		"a later generation": {view: repositoryView{later: later}, choice: api.RepositoryChoice{TakeOver: true},
			refusal: "--overrule"},
		"it is overruled": {view: repositoryView{later: later}, choice: api.RepositoryChoice{Overrule: true},
			plan: "All its commits are lost", step: dataStep{leavesArchive: true}},
		"unreachable after a boot":      {view: repositoryView{problem: "no answer"}, needsFlag: true, plan: "no answer", step: leaves},
		"unreachable on a running node": {view: repositoryView{problem: "no answer", isRunning: true}, needsFlag: true, plan: "no answer"},
		"unreachable on the primary":    {view: repositoryView{problem: "no answer", isRunning: true, isWriter: true}, plan: "no answer"},
		"a recent write":                {view: repositoryView{listed: pgbackrest.Archive{Alive: time.Unix(1000, 0)}}, plan: "watches it"},
	} {
		v := tc.view
		v.external, v.archive, v.end.LSN = true, "17-1", 1
		o := recoverObservation{commits: node.CommitCoverage{Complete: true}, repository: v}
		o.req.Repository = tc.choice
		withoutFlag := decideRecover(o)
		o.req.AllowDataLoss = true
		refusal := decideRecover(o)
		if (refusal == "") != (tc.refusal == "") || !strings.Contains(refusal, tc.refusal) {
			t.Errorf("%s: the refusal is %q", name, refusal)
		}
		if refusal != "" {
			continue
		}
		if strings.Contains(withoutFlag, "--allow-data-loss") != tc.needsFlag || o.coverage().Complete == tc.needsFlag {
			t.Errorf("%s: the plan says %+v, and the guard %q", name, o.coverage(), withoutFlag)
		}
		plan, step := strings.Join(v.describe(tc.choice, time.Unix(1010, 0)), " "), decideDataStep(v, tc.choice)
		if step != tc.step || (plan == "") != (tc.plan == "") || !strings.Contains(plan, tc.plan) {
			t.Errorf("%s: got %+v and %q", name, step, plan)
		}
	}
}

func TestCorrectionNamesItsCause(t *testing.T) {
	for _, broken := range []bool{false, true} {
		v := repositoryView{comparison: comparison{newer: pgbackrest.Continuation{Timeline: 1, Broken: broken}}}
		if got := v.correct(node.CommitCoverage{Complete: true}); strings.Contains(got.Text, "cannot replay") != broken {
			t.Errorf("broken is %t: %+v", broken, got)
		}
	}
	lacking := node.CommitCoverage{Text: "this node has no database"}
	if got := (repositoryView{problem: "no answer"}).correct(lacking); got != lacking {
		t.Errorf("a known loss became %+v", got)
	}
}

func TestOverruledTimelinesAreNotReplayed(t *testing.T) {
	v := repositoryView{later: selffence.Generation{Number: 2, At: time.Unix(10, 0)}}
	v.end.Timeline = 1
	v.listed.Segments = map[wal.Segment]time.Time{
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
