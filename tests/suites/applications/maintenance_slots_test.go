//go:build full

package applications

import (
	"strings"
	"testing"

	"pgha/api"
	"pgha/tests/kit/clustertest"
)

func TestSwitchoverAfterMaintenance(t *testing.T) { onSharedCluster(t, testSwitchoverAfterMaintenance) }

// testSwitchoverAfterMaintenance checks two objects that WAL replay alone does not preserve: a logical slot and an unlogged sequence.
func testSwitchoverAfterMaintenance(t *testing.T, c *clustertest.Cluster) {
	m, primary := readManual(t, c), c.AwaitHealthy(t).Leader
	replica := clustertest.OtherDataNode(primary)
	query := func(statement string) string { return m.sql(t, "n1", "pgha psql", statement) }
	failover := query("SELECT ', failover => true' WHERE current_setting('server_version_num')::int >= 170000")
	query("SELECT pg_create_logical_replication_slot('kept', 'test_decoding'" + failover + ")")
	awaitSlots(t, m, replica, "kept")
	c.AwaitHealthy(t)

	c.MustRun(t, replica, "maintenance", "enter")
	query("CREATE TABLE public.unread (id int)")
	position := query("SELECT end_lsn FROM pg_replication_slot_advance('kept', pg_current_wal_lsn())")
	awaitRow(t, m, replica, "the slot to advance during maintenance",
		"SELECT 1 FROM pg_replication_slots WHERE slot_name = 'kept' AND confirmed_flush_lsn >= '"+position+"'")
	query("INSERT INTO public.unread VALUES (4711); CREATE UNLOGGED SEQUENCE public.tickets")
	c.MustRun(t, replica, "maintenance", "leave")
	c.AwaitHealthy(t)

	c.MustRun(t, "n1", "switchover", replica)
	c.AwaitStatus(t, "n1", "the new primary", func(s api.Status) bool { return s.Leader == replica && s.Health == api.Healthy })
	awaitRow(t, m, replica, "a usable unlogged sequence", "SELECT nextval('public.tickets')")
	if changes := query("SELECT data FROM pg_logical_slot_peek_changes('kept', NULL, NULL)"); !strings.Contains(changes, ":4711") {
		t.Errorf("the slot lacks the unread change: %s", changes)
	}

	query("SELECT pg_drop_replication_slot('kept'); DROP TABLE public.unread; DROP SEQUENCE public.tickets")
	awaitRow(t, m, primary, "the copy to be dropped", "SELECT 1 FROM pg_replication_slots WHERE slot_name = 'kept' HAVING count(*) = 0")
	c.AwaitHealthy(t)
	c.MustRun(t, "n1", "switchover", primary)
}
