//go:build full

package operations

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/ui/doctor"
	"pgha/tests/kit/clustertest"
)

// awaitPlugin waits until pgha status --nagios on the witness has the exit status and the standard output.
func awaitPlugin(t *testing.T, c *clustertest.Cluster, status int, pattern string, flags ...string) {
	t.Helper()
	ctx := clustertest.Within(t, clustertest.Timeout)
	for last := ""; ; time.Sleep(time.Second) {
		cmd := c.Host("witness").Command(ctx, bin, append([]string{"status", "--nagios"}, flags...)...)
		out, err := cmd.Output()
		if ctx.Err() != nil {
			t.Fatalf("want exit status %d and %s, got %s", status, pattern, last)
		}
		if cmd.ProcessState.ExitCode() == status && regexp.MustCompile(pattern).Match(out) {
			return
		}
		last = fmt.Sprintf("%v: %s", err, out)
	}
}

func TestHealthConditions(t *testing.T) {
	c := clustertest.Shared(t, bin)
	primary := c.AwaitHealthy(t).Leader
	replica := clustertest.OtherDataNode(primary)
	awaitPlugin(t, c, 0, `^PGHA OK - [^|\n]+ \| writable=1;.* nodes_up=3;.*\n$`)
	awaitPlugin(t, c, 3, `^PGHA UNKNOWN - .*no-such-flag.*\n$`, "--no-such-flag")
	c.MustRun(t, primary, "psql", "-c", "ALTER SYSTEM SET default_transaction_read_only = on", "-c", "SELECT pg_reload_conf()")
	c.AwaitStatus(t, "witness", "a read-only primary", func(s api.Status) bool {
		_, blocked := s.Conditions.On(primary).With(api.CodeReadOnly).WriteBlocker()
		return s.Health == api.Degraded && blocked
	})
	awaitPlugin(t, c, 2, `^PGHA CRITICAL - clients cannot write: .*default_transaction_read_only.* \| writable=0;.*\n$`)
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
	awaitPlugin(t, c, 1, `^PGHA WARNING - .*paused.* \| writable=1;.*\n$`)
	c.MustRun(t, primary, "resume")
	c.AwaitHealthy(t)
	c.MustRun(t, primary, "psql", "-c", "DROP ROLE frozen")
	c.AwaitHealthy(t)
}
