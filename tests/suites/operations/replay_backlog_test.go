//go:build full

package operations

import (
	"slices"
	"strings"
	"testing"

	"pgha/api"
	"pgha/tests/kit/clustertest"
)

func TestSwitchoverReplaysBacklogBeforeHold(t *testing.T) {
	const setting, backlog = "postgresql.max_standby_streaming_delay", 8_000_000
	c := clustertest.Shared(t, bin)
	primary := c.AwaitHealthy(t).Leader
	replica := clustertest.OtherDataNode(primary)
	// PostgreSQL never cancels the reader, so only pgha can make replay continue.
	c.MustRun(t, primary, "config", "set", setting+"=-1", "--yes")
	c.BlockReplay(t, replica)
	c.Query(t, primary, "SELECT pg_logical_emit_message(true, 'backlog', repeat('x', 9000000))")
	c.AwaitStatus(t, primary, "the replay lag", func(s api.Status) bool {
		return slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool {
			return m.Name == replica && m.UnreplayedBytes > backlog && strings.HasSuffix(m.LagText(), "MB")
		})
	})

	output, err := c.Host(primary).Command(clustertest.Within(t, clustertest.Timeout), bin, "switchover", replica).CombinedOutput()
	out := string(output)
	if err != nil {
		t.Fatalf("switchover: %v\n%s", err, out)
	}
	beforeHold, _, held := strings.Cut(out, "then new connections wait")
	if !held || !strings.Contains(beforeHold, "waiting until "+replica+" has replayed its WAL") {
		t.Errorf("the switchover did not wait for replay before the hold:\n%s", out)
	}
	if strings.Contains(out, "has not caught up") || strings.Contains(out, "without waiting for WAL replay") {
		t.Errorf("the hold began with a backlog:\n%s", out)
	}

	c.AwaitHealthy(t)
	c.MustRun(t, replica, "config", "unset", setting, "--yes")
	c.MustRun(t, replica, "switchover", primary)
	c.AwaitHealthy(t)
}
