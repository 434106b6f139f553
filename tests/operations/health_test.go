//go:build full

package operations

import (
	"slices"
	"strings"
	"testing"

	"pgha/api"
	"pgha/internal/ui/doctor"
	"pgha/tests/clustertest"
)

func TestHealthConditions(t *testing.T) {
	c := clustertest.Shared(t, bin)
	primary := c.AwaitHealthy(t).Leader
	replica := clustertest.OtherDataNode(primary)
	c.MustRun(t, primary, "psql", "-c", "ALTER SYSTEM SET default_transaction_read_only = on", "-c", "SELECT pg_reload_conf()")
	c.AwaitStatus(t, "witness", "a read-only primary", func(s api.Status) bool {
		_, blocked := s.Conditions.On(primary).With(api.CodeReadOnly).WriteBlocker()
		return s.Health == api.Degraded && blocked
	})
	c.MustRun(t, primary, "pause") // otherwise Patroni resumes replay
	c.MustRun(t, replica, "psql", "--node", replica, "-c", "SELECT pg_wal_replay_pause()")
	c.MustRun(t, primary, "user", "create", "frozen")
	readOnly := c.AwaitFinding(t, "witness", "read-only", doctor.Critical, "default_transaction_read_only")
	c.AwaitStatus(t, "witness", "stalled replay", func(s api.Status) bool {
		return slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool { return m.Name == replica && m.ReplayStalledSeconds > 0 })
	})
	replay := c.AwaitFinding(t, "witness", "replay", doctor.Warning, "stalled for", "paused")
	for _, f := range []doctor.Finding{readOnly, replay} {
		remedy := bin + strings.TrimPrefix(f.Command, "pgha")
		if out, err := c.Host(primary).Command(clustertest.Within(t, clustertest.Timeout),
			"sh", "-c", remedy).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", f.Command, err, out)
		}
	}
	c.MustRun(t, primary, "resume")
	c.AwaitHealthy(t)
	c.MustRun(t, primary, "psql", "-c", "DROP ROLE frozen")
	c.AwaitHealthy(t)
}
