package selffence

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/node/programs"
)

func loadMonitor(t *testing.T, p config.Paths, cfg config.File, state config.State) *Monitor {
	t.Helper()
	var s *Monitor
	return attachMonitor(t, &s, node.New(p, cfg, state, slog.New(slog.DiscardHandler), fakeNodeDeps(&s)))
}

func fakeNodeDeps(s **Monitor) node.Deps {
	return node.Deps{
		Status: func(context.Context) api.Status { return *(*s).OutOfService() },
		Etcd: func(context.Context) (api.EtcdStatus, error) {
			return api.EtcdStatus{}, errors.New("etcd does not run")
		},
	}
}

func attachMonitor(t *testing.T, s **Monitor, n *node.Node) *Monitor {
	t.Helper()
	*s = New(n, Deps{
		Holds:     &programs.Holds{},
		FenceGate: func(string) {}, SupersedeGate: func(bool) {}, StopEtcd: func() {}, Position: func() uint64 { return 0 },
	})
	if err := (*s).Load(); err != nil {
		t.Fatal(err)
	}
	return *s
}

func TestDecideRemoved(t *testing.T) {
	at := time.Unix(1900000000, 0)
	members := []cluster.Member{{Name: "n1"}, {Name: "n2"}}
	former := []cluster.FormerMember{ // the latest first
		{Name: "n2", MemberID: 22, RemovedAt: at, By: "root@n1"},
		{Name: "w", MemberID: 33, RemovedAt: at.Add(-time.Hour)}, {Name: "w", MemberID: 32},
	}
	for _, tc := range []struct {
		name    string
		caller  string
		id      uint64
		removed bool
		by      string
		at      time.Time
	}{
		{"a member", "n1", 11, false, "", time.Time{}},
		{"a member that does not know its etcd member", "n1", 0, false, "", time.Time{}},
		{"the new host of a name", "n2", 23, false, "", time.Time{}},
		{"the new host of a name, that does not know its etcd member", "n2", 0, false, "", time.Time{}},
		{"the old host of a name", "n2", 22, true, "root@n1", at},
		{"removed", "w", 32, true, "", time.Time{}},
		{"removed, its data is gone", "w", 0, true, "", at.Add(-time.Hour)},
		{"removed in a life that is forgotten", "w", 31, true, "", at.Add(-time.Hour)},
		{"forgotten", "x", 44, true, "", time.Time{}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			f, removed := decideRemoved(members, former, tc.caller, tc.id)
			if removed != tc.removed || f.By != tc.by || !f.RemovedAt.Equal(tc.at) || removed && f.Name != tc.caller {
				t.Errorf("removed %t: %+v", removed, f)
			}
		})
	}
}
