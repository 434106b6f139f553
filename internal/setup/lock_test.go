package setup

import (
	"context"
	"strings"
	"testing"

	"pgha/internal/model/config"
	"pgha/tests/kit/must"
)

func TestResetRefusesDuringSetup(t *testing.T) {
	first, second := newFakeHost(t), newFakeHost(t)
	first.Command, second.Paths = "pgha join", first.Paths
	first.saveState(config.State{Phase: config.PhasePreparing})
	must.Succeed(t, first.Lock(t.Context()))
	_, err := second.Reset(t.Context(), ResetOptions{Force: true})
	second.expect(err, "pgha join is running", "")
	first.Unlock(context.Canceled)
	_, err = second.Reset(t.Context(), ResetOptions{})
	must.Succeed(t, err)
}

func TestFollowedRestore(t *testing.T) {
	first, second := newFakeHost(t), newFakeHost(t)
	first.Command = "pgha init --restore-file"
	second.Command, second.Paths = first.Command, first.Paths
	var o RestoreOptions
	expect := func(situation string, phase config.Phase, want bool) {
		t.Helper()
		o.Key.ClusterID = first.saveState(config.State{Phase: phase, Restored: true}).ClusterID
		if got := second.hasFollowedRestore(o); got != want {
			t.Errorf("%s counts as followed: %t", situation, got)
		}
	}
	expect("an earlier restore", config.PhaseReady, false)

	must.Succeed(t, first.Lock(t.Context()))
	for _, step := range []string{"copying", "replaying"} {
		first.Setup.Progress("%s", step)
		second.followHolder()
	}
	if strings.Count(second.output, "copying") != 1 || !strings.Contains(second.output, "replaying") {
		t.Errorf("the second command has shown:\n%s", second.output)
	}
	expect("a failed restore", config.PhasePreparing, false)
	expect("the same restore", config.PhaseReady, true)
	second.Command += ` --to "1 hour ago"`
	expect("a restore to another time", config.PhaseReady, false)
}
