package daemon

import (
	"errors"
	"slices"
	"testing"

	"pgha/internal/model/config"
)

func TestRunSteps(t *testing.T) {
	n := newDaemon(Options{Log: discardLog()}, config.Default(), config.State{})
	fail, succeed := func() error { return errors.New("broken") }, func() error { return nil }
	n.runSteps(t.Context(), []reconcileStep{{part: "skipped", run: fail}, {part: "independent", run: fail}})
	failed := n.runSteps(t.Context(), []reconcileStep{
		{part: "first", run: fail}, {part: "skipped", requires: []string{"first"}, run: succeed}, {part: "independent", run: succeed},
	})
	problems := n.ProblemsOf("first", "skipped", "independent")
	if !slices.Equal(failed, []string{"first"}) || !slices.Equal(problems, []string{"first: broken", "skipped: broken"}) {
		t.Errorf("failed parts %q, problems %q", failed, problems)
	}
}

func TestSettingsParts(t *testing.T) {
	want := []string{"firewall", "certificates", "pooler", "patroni configuration", "haproxy configuration", "gate"}
	if got := new(Daemon).settingsParts(); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
