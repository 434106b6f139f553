package daemon

import (
	"errors"
	"slices"
	"testing"

	"pgha/api"
	"pgha/internal/model/config"
)

func TestRunSteps(t *testing.T) {
	n := newDaemon(Options{Log: discardLog()}, config.Default(), config.State{})
	fail, succeed := func() error { return errors.New("broken") }, func() error { return nil }
	n.runSteps(t.Context(), []reconcileStep{{part: api.CodeRotation, run: fail}, {part: api.CodeGate, run: fail}})
	failed := n.runSteps(t.Context(), []reconcileStep{
		{part: api.CodePooler, run: fail},
		{part: api.CodeRotation, requires: []api.Code{api.CodePooler}, run: succeed},
		{part: api.CodeGate, run: succeed},
	})
	problems := n.ProblemsOf(api.CodePooler, api.CodeRotation, api.CodeGate)
	if !slices.Equal(failed, []api.Code{api.CodePooler}) || len(problems) != 2 || len(n.ProblemsOf(api.CodeGate)) > 0 {
		t.Errorf("failed parts %q, problems %q", failed, problems)
	}
}

func TestSettingsParts(t *testing.T) {
	want := []api.Code{
		api.CodeFirewall, api.CodeCertificates, api.CodePooler, api.CodePatroniConfiguration, api.CodeHAProxyConfiguration, api.CodeGate,
	}
	if got := new(Daemon).settingsParts(); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
