//go:build integration || full

package upgrade

import (
	"slices"
	"strings"
	"testing"

	"pgha/api"
	"pgha/tests/kit/testbed"
)

var findingCodes = []api.Code{api.CodeInvalidIndex, api.CodeSequenceExhausted}

// addAcknowledgedFindings acknowledges faults of the application with the release. The upgraded cluster must still find them, and
// stay healthy with either primary.
func (u *upgradeSuite) addAcknowledgedFindings(t *testing.T) feature {
	t.Helper()
	primary := u.AwaitHealthy(t).Leader
	u.causeFindings(t)
	u.awaitFindings(t, primary, api.Degraded)
	u.acknowledgeFindings(t, primary)
	return feature{afterSwitchover: func(t *testing.T, primary string) { u.awaitFindings(t, primary, api.Healthy) }}
}

func (u *upgradeSuite) causeFindings(t *testing.T) {
	t.Helper()
	u.Query(t, "n1", `CREATE TABLE tickets (id serial PRIMARY KEY, seat int);
		SELECT setval('tickets_id_seq', 1800000000);
		INSERT INTO tickets (seat) VALUES (1), (1)`)
	u.MustFail(t, "n1", []string{"psql", "-d", testbed.AppDatabase, "-c", "CREATE UNIQUE INDEX CONCURRENTLY ON tickets (seat)"},
		"is duplicated")
}

func (u *upgradeSuite) acknowledgeFindings(t *testing.T, host string) {
	t.Helper()
	for _, code := range findingCodes {
		if out := u.MustRun(t, host, "status", "acknowledge", string(code), "--for", "7d"); !strings.Contains(out, "tickets") {
			t.Errorf("the acknowledgement does not name its subject: %s", out)
		}
	}
}

func (u *upgradeSuite) awaitFindings(t *testing.T, primary string, health api.Health) {
	t.Helper()
	u.AwaitStatus(t, "witness", "the findings in a cluster that is "+health.String(), func(s api.Status) bool {
		return s.Health == health && len(s.Conditions.On(primary).With(findingCodes...)) == len(findingCodes)
	})
}

// awaitNoFault is AwaitHealthy for a cluster that may have the findings of causeFindings.
func (u *upgradeSuite) awaitNoFault(t *testing.T) (status api.Status) {
	t.Helper()
	isFault := func(c api.Condition) bool {
		return c.Severity != api.SeverityNote && !slices.Contains(findingCodes, c.Code)
	}
	for _, host := range []string{"witness", "n2", "n1"} {
		status = u.AwaitStatus(t, host, "no fault but the findings", func(s api.Status) bool {
			return s.Survives && !slices.ContainsFunc(s.ActiveConditions(), isFault)
		})
	}
	return status
}
