//go:build full

package daemon

import (
	"strings"
	"testing"
	"time"

	"pgha/internal/daemon/etcd"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

func TestJoinIsAnnouncedOnce(t *testing.T) {
	f := newEtcdFixture(t)
	ctx, store := f.newContext(), mustStore(t, f.n)
	var stale cluster.Member
	f.must(store.UpdateMember(ctx, "n1", func(m *cluster.Member) error {
		m.State = cluster.StateJoining
		stale = *m
		return nil
	}))
	f.n.SetWorld(node.World{Members: []cluster.Member{stale}})
	for range 3 {
		f.must(etcd.NewLeaderDuties(f.n.etcd).UpdateOwnMember(ctx, store))
	}
	f.must(f.n.FlushEvents())
	events, _, err := f.n.Events(ctx, time.Time{}, 100)
	f.must(err)
	count := 0
	for _, e := range events {
		if strings.Contains(e.Text, "has joined") || strings.Contains(e.Text, "reconfirmed") {
			count++
		}
	}
	if count != 1 {
		t.Errorf("want one event about the join: %+v", events)
	}
}
