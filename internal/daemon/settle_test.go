//go:build full

package daemon

import (
	"strings"
	"testing"
	"time"

	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

func TestJoinIsAnnouncedOnce(t *testing.T) {
	l := newLeaving(t)
	ctx, store := l.long(), storeOf(t, l.n)
	var stale cluster.Member
	l.must(store.UpdateMember(ctx, "n1", func(m *cluster.Member) error {
		m.State = cluster.StateJoining
		stale = *m
		return nil
	}))
	l.n.Remember(node.World{Members: []cluster.Member{stale}})
	for range 3 {
		l.must((&duties{n: l.n}).settle(ctx, store))
	}
	l.must(l.n.SaveEvents())
	events, _, err := l.n.Events(ctx, time.Time{}, 100)
	l.must(err)
	count := 0
	for _, e := range events {
		if strings.Contains(e.Text, "has joined") || strings.Contains(e.Text, "vouched") {
			count++
		}
	}
	if count != 1 {
		t.Errorf("want one event about the join: %+v", events)
	}
}
