package doctor

import (
	"slices"
	"testing"
	"time"

	"pgha/api"
)

func TestEachFindingAppearsOnceWithItsRemedy(t *testing.T) {
	o := healthyCluster()
	o.Nodes["n1"].Postgres.Blocker.Wait = time.Hour
	o.Status.Findings = api.Conditions{api.CodeLockQueue.New("a", "end it").On("n1"), api.CodeInvalidIndex.New("b", "drop it").On("n1")}
	o.Status = o.Status.WithFindings()
	var commands []string
	for _, f := range Evaluate(o).Findings {
		if f.Severity > Note && f.Follows == "" {
			commands = append(commands, f.Command)
		}
	}
	if !slices.Equal(commands, []string{"end it", "drop it"}) {
		t.Errorf("doctor prints %q", commands)
	}

	o.Status.Health = api.Healthy
	for i := range o.Status.Conditions {
		o.Status.Conditions[i].Severity = api.SeverityNote
	}
	if r := Evaluate(o); r.Worst != Note {
		t.Errorf("after an acknowledgement: %+v", r.Findings)
	}
}
