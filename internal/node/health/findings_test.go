package health

import (
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

func TestFindingsDegradeOnlyTheShownStatus(t *testing.T) {
	now := time.Now()
	finding := api.CodeSequenceExhausted.New("cause", "remedy").About("a")
	w := node.World{
		Members:      []cluster.Member{{Name: "n1"}},
		Acknowledged: []api.Acknowledgement{{Code: finding.Code, Subject: "a", Severity: finding.Severity, Until: now.Add(time.Hour)}},
	}
	for name, c := range map[string]struct {
		finding api.Condition
		after   time.Duration
		want    api.Health
	}{
		"acknowledged":    {finding, 0, api.Healthy},
		"expired":         {finding, time.Hour, api.Degraded},
		"now critical":    {finding.CriticalIf(true), 0, api.Degraded},
		"another subject": {finding.About("b"), 0, api.Degraded},
		"another code":    {api.CodeCronStopped.New("cause", "remedy").About("a"), 0, api.Degraded},
	} {
		reports := map[string]api.Report{"n1": {Findings: api.Conditions{c.finding}}}
		s := api.Status{Findings: collectFindings(w, reports, now.Add(c.after))}
		if shown := s.WithFindings(); shown.Health != c.want || len(shown.ToDo) != 1 || len(shown.Conditions.On("n1")) != 1 {
			t.Errorf("%s: the status is %s with %q", name, shown.Health, shown.ToDo)
		}
		if !s.FitForMaintenance() {
			t.Errorf("%s: the finding holds up security updates", name)
		}
		s.Health = api.NoLeader
		if shown := s.WithFindings(); shown.Health != api.NoLeader || len(shown.ToDo) > 0 {
			t.Errorf("%s: during an outage, the status is %s with %q", name, shown.Health, shown.ToDo)
		}
	}
}
