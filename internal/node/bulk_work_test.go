package node

import (
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/tests/kit/wait"
)

func TestRoutineBehindSchedule(t *testing.T) {
	n := newNode("n1")
	isLate := func() bool { return len(n.ProblemsOf(api.CodeBehindSchedule)) > 0 }
	_, endPunctual := n.BeginRoutine(t.Context(), Routine{Name: "punctual", Interval: time.Hour})
	defer endPunctual()
	ctx, end := n.BeginRoutine(t.Context(), Routine{Name: "late", Interval: time.Hour, Elapsed: 2 * time.Hour})
	current, older := cluster.Member{Version: api.Version}, cluster.Member{Version: "v0.4.0"}
	if !IsRoutineOn(ctx, current) || IsRoutineOn(ctx, older) || IsRoutineOn(t.Context(), current) {
		t.Error("only a routine may be announced, and only to this version")
	}
	wait.Until(t, "the condition", isLate)
	end()
	wait.Until(t, "its end", func() bool { return !isLate() })
}
