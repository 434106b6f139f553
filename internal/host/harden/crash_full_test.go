//go:build full

package harden

import (
	"errors"
	"fmt"
	"testing"
)

// TestRevertAfterPowerCut simulates a power cut at each step of an apply and a revert. A later revert, with or without another
// apply, must restore the original state.
func TestRevertAfterPowerCut(t *testing.T) {
	doApply := func(h *Host) { _, _ = Apply(t.Context(), h, Options{Profile: Strict}) }
	doRevert := func(h *Host) { _ = Revert(t.Context(), h, Options{}) }
	for _, c := range []struct {
		name             string
		setup, cut, then func(h *Host)
	}{
		{"apply, then revert", nil, doApply, nil},
		{"apply, then apply and revert", nil, doApply, doApply},
		{"apply of one more rule, then revert", func(h *Host) { _, _ = Apply(t.Context(), h, Options{Profile: Server}) }, doApply, nil},
		{"revert, then revert", doApply, doRevert, nil},
		{"revert, then apply and revert", doApply, doRevert, doApply},
		{"revert of a shared file, then revert", doApply,
			func(h *Host) { _ = Revert(t.Context(), h, Options{IDs: []string{"block-a", "setting"}}) }, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			for n := 0; ; n++ {
				h, f := sampleHost(t)
				before, state := snapshot(t, h), f.state["age"]
				if c.setup != nil {
					c.setup(h)
				}
				step, cut := runUntilPowerCut(h, n, c.cut)
				if c.then != nil {
					c.then(h)
					if report, err := Check(t.Context(), h, Options{Profile: Strict}); err != nil || !report.IsCompliant() {
						t.Errorf("cut %d, %s: after apply: %v, %v", n, step, statuses(report), err)
					}
				}
				if err := Revert(t.Context(), h, Options{}); err != nil && !errors.Is(err, ErrNoRecord) {
					t.Errorf("cut %d, %s: %v", n, step, err)
				}
				assertEqual(t, fmt.Sprintf("tree after cut %d, %s", n, step), before, snapshot(t, h))
				assertEqual(t, "state", state, f.state["age"])
				assertNoRecord(t, h)
				if !cut {
					if n < 5 {
						t.Errorf("it has only %d steps", n)
					}
					return
				}
				if t.Failed() {
					return
				}
			}
		})
	}
}
