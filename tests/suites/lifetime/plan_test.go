package lifetime

import (
	"reflect"
	"slices"
	"testing"
)

func TestPlansAreValidAndRepeatable(t *testing.T) {
	for seed := range uint64(200) {
		n := minSteps + int(seed%13)
		p := newPlan(seed, n)
		if !reflect.DeepEqual(p, newPlan(seed, n)) {
			t.Errorf("seed %d gives two plans", seed)
		}
		for i, s := range p.steps {
			if s.to != "" && s.targetStep >= i || s.to == toPoint && !p.steps[s.targetStep].hasRestorePoint ||
				s.action == restoreUndo && !canUndo(p.steps[:i]) || p.localBackups && (s.action == totalLoss || s.action == stagingCopy) {
				t.Errorf("seed %d: step %d (%s) is impossible", seed, i, s)
			}
		}
	}
}

func TestTwentyShortPlansCoverEveryKind(t *testing.T) {
	seen, repositories := map[kind]bool{}, map[bool]bool{}
	for seed := uint64(1); seed <= 20; seed++ {
		p := newPlan(seed, 6)
		t.Logf("seed %d, own disks %t: %q", seed, p.localBackups, p.steps[1:])
		repositories[p.localBackups] = true
		for _, s := range p.steps {
			seen[s.kind], seen[kind{action: s.siteAction}] = true, true
			seen[kind{action: s.disturbance.action}] = true
		}
	}
	for _, k := range kinds {
		if !seen[k.kind] {
			t.Errorf("no plan contains %v", k.kind)
		}
	}
	for _, a := range slices.Concat([]action{plannedMove}, forcedMoves, disturbanceKinds) {
		if !seen[kind{action: a}] {
			t.Errorf("no plan contains the action %q", a)
		}
	}
	if len(repositories) != 2 {
		t.Error("all plans use the same kind of repository")
	}
}
