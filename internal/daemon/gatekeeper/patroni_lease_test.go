//go:build full

package gatekeeper

import (
	"log/slog"
	"testing"
	"time"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/pg/patroni"
	"pgha/tests/kit/testetcd"
)

// The leader key survives while Patroni is stopped for a long time.
func TestRenewPatroniLease(t *testing.T) {
	c, stop, err := testetcd.Start(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = stop() })
	lease, err := c.Grant(t.Context(), 53)
	if err != nil {
		t.Fatal(err)
	}
	left := func() int64 {
		t.Helper()
		l, err := c.TimeToLive(t.Context(), lease.ID)
		if err != nil {
			t.Fatal(err)
		}
		return l.TTL
	}
	n := node.New(config.Paths{}, config.File{Name: "n1", Role: cluster.RoleData},
		config.State{ClusterID: "ID"}, slog.New(slog.DiscardHandler), node.Deps{})
	n.SetEtcd(c, cluster.NewStore(c, "ID"))
	for leader, renewed := range map[string]bool{"n1": true, "n2": false} {
		n.SetWorld(node.World{ViewFresh: true, View: patroni.ClusterView{Leader: leader, LeaderLease: int64(lease.ID)}})
		for left() > 50 {
			time.Sleep(100 * time.Millisecond)
		}
		if renewPatroniLease(t.Context(), n); (left() > 50) != renewed {
			t.Errorf("with the leader %s, %d of 53 s are left", leader, left())
		}
	}
}
