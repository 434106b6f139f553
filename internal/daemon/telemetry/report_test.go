package telemetry

import (
	"testing"

	"pgha/api"
	"pgha/internal/node"
	"pgha/internal/pg/postgres"
)

// A briefly unreachable Patroni does not mean that PostgreSQL is down.
func TestRoleFromProbeWithoutPatroni(t *testing.T) {
	noPatroni := api.PostgresReport{State: node.StatePatroniUnreachable}
	for _, tc := range []struct {
		kind postgres.Kind
		from api.PostgresReport
		want string
	}{
		{postgres.Primary, noPatroni, api.Primary},
		{postgres.Recovery, noPatroni, api.Replica},
		{postgres.Unknown, noPatroni, ""},
		{postgres.Hung, noPatroni, ""},
		{postgres.Primary, api.PostgresReport{State: "stopped"}, ""},
		{postgres.Primary, api.PostgresReport{State: "running", Role: api.Replica}, api.Replica},
	} {
		if got := withProbe(tc.from, postgres.Probe{Kind: tc.kind}).Role; got != tc.want {
			t.Errorf("%s, Patroni says %q: %q, want %q", tc.kind, tc.from.State, got, tc.want)
		}
	}
}

func TestStateFromProbeWithoutPatroni(t *testing.T) {
	noPatroni := api.PostgresReport{State: node.StatePatroniUnreachable}
	if got := withProbe(noPatroni, postgres.Probe{Kind: postgres.Starting}).State; got != "starting" {
		t.Errorf("a starting server is %q", got)
	}
	if got := withProbe(noPatroni, postgres.Probe{Kind: postgres.Starting, Stopping: true}).State; got != noPatroni.State {
		t.Errorf("a stopping server is %q", got)
	}
}

func TestFindingsAreNoProblemsOfTheNode(t *testing.T) {
	r := separateFindings(api.Report{Name: "n1", Conditions: api.Conditions{api.CodeCronStopped.New("cause", "remedy")}})
	if len(r.ActiveConditions()) > 0 || len(r.Problems) > 0 || !r.Findings.On("n1").Has(api.CodeCronStopped) {
		t.Errorf("conditions %v, problems %q, findings %v", r.Conditions, r.Problems, r.Findings)
	}
}
