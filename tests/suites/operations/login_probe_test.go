//go:build full

package operations

import (
	"strings"
	"testing"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/testbed"
)

// testFailingLogins makes the probe's sessions fail, which no other check of pgha notices.
func (r *testRig) testFailingLogins(t *testing.T, _ *testbed.Writer) {
	primary := r.AwaitHealthy(t).Leader
	r.Query(t, primary, "ALTER ROLE pgha_probe SET local_preload_libraries = 'absent'")
	s := r.AwaitStatus(t, "witness", "both data nodes to report the failing logins", func(s api.Status) bool {
		return len(s.Conditions.With(api.CodeClientLogin)) == 2
	})
	c := s.Conditions.On(clustertest.OtherDataNode(primary)).With(api.CodeClientLogin)[0]
	if s.Health != api.Degraded || s.Leader != primary || c.Severity != api.SeverityCritical || !strings.Contains(c.Message, "absent") {
		t.Errorf("the cluster is %v under %s, with %+v", s.Health, s.Leader, c)
	}
	r.Query(t, primary, "ALTER ROLE pgha_probe RESET local_preload_libraries")
	r.AwaitHealthy(t)
}
