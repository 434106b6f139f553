package inplace

import (
	"strings"
	"testing"

	"pgha/api"
	"pgha/internal/node/advice"
	"pgha/internal/ops/restore/rescue"
	"pgha/internal/ops/restore/target"
	"pgha/tests/checks/recoverymodel"
)

func TestOnlyRescueIgnoresSilentNode(t *testing.T) {
	for name, tc := range map[string]struct {
		request
		want step
	}{
		"latest":                    {request{}, stepBegin},
		"a restore point":           {request{to: target.Target{Point: "p"}}, stepBegin},
		"it still renews its lease": {request{leader: "n1"}, ""},
		"an undo":                   {request{undo: true, restoreState: restoreState{Last: &operation{}}}, ""},
	} {
		empty := rescue.DataNode{Name: "n2", InService: true, Data: api.DataDirMissing,
			Repository: api.Repository{State: api.RepositoryRestorable, Timeline: 1, LSN: 5}}
		tc.outage = rescue.Outage{Self: "n2", LastPrimary: "n1", Nodes: []rescue.DataNode{{Name: "n1"}, empty}}
		tc.unreachable = []string{"n1"}
		if got, err := decideStep(tc.request); got != tc.want {
			t.Errorf("%s: got %q, %v", name, got, err)
		}
	}
	interrupted := request{unreachable: []string{"n1"}}
	interrupted.Current = &operation{Phase: phaseSwap, Rescue: &rescue.Rescue{Absent: []string{"n1"}}}
	if got := decideInterrupted(interrupted, ""); got != stepResume {
		t.Errorf("an interrupted rescue: %q", got)
	}
}

func TestFormerDataWithNewerCommitsNeverExpires(t *testing.T) {
	for newer, want := range map[string]string{"n1": "", "n2": "data.aside"} {
		op := operation{Node: "n1", Aside: "data.aside", Rescue: &rescue.Rescue{MayBeNewer: []string{newer}}}
		op.setTarget(target.Target{})
		if fork, _ := op.forkTo(2); fork.Aside != want {
			t.Errorf("%s may be newer, and %q expires", newer, fork.Aside)
		}
	}
}

func TestKnownLossNeedsFlag(t *testing.T) {
	newer, latest := &rescue.Rescue{NewerCopies: "WAL that n1 lacks was in the data directory of n2"}, target.Target{ArchiveEnd: true}
	for name, c := range map[string]struct {
		op                   operation
		isAllowed, isRefused bool
	}{
		"a newer copy":      {op: operation{Rescue: newer, Target: latest}, isRefused: true},
		"with the flag":     {op: operation{Rescue: newer, Target: latest}, isAllowed: true},
		"no newer copy":     {op: operation{Rescue: &rescue.Rescue{MayBeNewer: []string{"n2"}}, Target: latest}},
		"an earlier target": {op: operation{Rescue: newer}},
		"no rescue":         {},
	} {
		if err := c.op.checkKnownLoss(c.isAllowed); (err != nil) != c.isRefused {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestAdvisedRestoreIsAccepted(t *testing.T) {
	for _, a := range recoverymodel.Advised(t, "pgha restore --to latest") {
		reports := a.State.Reports()
		rescue, err := rescue.Decide(rescue.DescribeOutage(a.Node, a.State.World(), reports))
		own := reports[a.Node]
		isAsAdvised := own.Etcd.HasLeader && rescue.Reach == own.Repository.Reach()
		if err != nil || !isAsAdvised || reports[rescue.Node].Repository.State != api.RepositoryRestorable {
			t.Fatalf("%+v: %+v, %v", a, rescue, err)
		}
		rescue.NewerCopies = advice.DescribeNewerCopies(a.State.Status(a.Node).Members, rescue.Node, rescue.Reach)
		op := operation{Rescue: &rescue, Target: target.Target{ArchiveEnd: true}}
		if err := op.checkKnownLoss(strings.HasSuffix(a.Command, " --allow-data-loss")); err != nil {
			t.Fatalf("%+v: %v", a, err)
		}
	}
}
