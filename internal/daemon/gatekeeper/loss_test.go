package gatekeeper

import (
	"testing"

	"pgha/api"
	"pgha/internal/gate"
)

func TestLossWithSettings(t *testing.T) {
	for want, e := range map[gate.Loss]*api.Evidence{
		gate.LossNone:            {Looked: true},
		gate.LossUnknownSettings: nil,
		gate.LossUnsafeSettings:  {Looked: true, Dangers: []api.Danger{{Commits: true}}},
	} {
		if got := lossWithSettings(gate.LossNone, e); got != want || lossWithSettings(gate.LossForced, e) != gate.LossForced {
			t.Errorf("%+v: %s, want %s", e, got, want)
		}
	}
}
