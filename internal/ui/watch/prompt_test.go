package watch

import (
	"errors"
	"strings"
	"testing"

	"pgha/api"
)

func TestPromptWaitsForPlan(t *testing.T) {
	for want, err := range map[string]error{
		"n2 lacks a slot":              nil,
		"n1 writes a checkpoint":       errors.ErrUnsupported,
		"Nothing was changed: n2 lags": errors.New("n2 lags"),
	} {
		m := newTestModel(80, 24, statusMsg{noon, healthy()})
		m.fetchPlan = func(prompt) (api.Plan, error) { return api.Plan{Warning: "n2 lacks a slot"}, err }
		waiting, fetch := m.Update(keyPress("s"))
		if _, start := waiting.Update(keyPress("y")); start != nil {
			t.Error("y started the operation before its plan was shown")
		}
		if shown, _ := waiting.Update(fetch()); !strings.Contains(shown.View().Content, want) {
			t.Errorf("the screen lacks %q:\n%s", want, shown.View().Content)
		}
		closed, _ := waiting.Update(keyPress("n"))
		other, _ := closed.Update(keyPress("m"))
		if late, _ := other.Update(fetch()); strings.Contains(late.View().Content, want) {
			t.Errorf("another prompt shows %q", want)
		}
	}
}
