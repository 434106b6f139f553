package member

import (
	"net/netip"
	"testing"

	"github.com/google/go-cmp/cmp"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/patroni"
)

func TestFindOrphans(t *testing.T) {
	m := func(name, addr string) cluster.Member {
		return cluster.Member{Name: name, Addr: netip.MustParseAddr(addr), Ports: cluster.DefaultPorts()}
	}
	members := []cluster.Member{m("n1", "10.0.0.1"), m("n2", "10.0.0.2"), m("lost", "10.0.0.4")}
	etcd := []api.EtcdMember{
		{ID: 1, Name: "n1", PeerURL: "https://10.0.0.1:2380"}, {ID: 2, PeerURL: "https://10.0.0.2:2380", Learner: true},
		{ID: 0xab, Name: "old", PeerURL: "https://10.0.0.9:2380"},
	}
	v := patroni.ClusterView{Members: []patroni.MemberKey{{Name: "n1"}, {Name: "gone"}},
		Config: map[string]any{"slots": map[string]any{"backup": nil}}}
	refs := map[string]References{
		"n1": {Primary: true, Slots: []string{"n2", "gone", "backup"}, Servers: []string{"n1", "n2", "lost"}},
		"n2": {Slots: []string{"stale"}, Servers: []string{"n1", "gone"}},
	}
	var got []string
	for _, g := range findOrphans(members, etcd, v, refs) {
		got = append(got, g.What+" -> "+g.Mend)
	}
	want := []string{
		`etcd has a voter "old" (https://10.0.0.9:2380) that is not a node of this cluster -> pgha member remove ab`,
		`lost is on the member list, but has no etcd member -> pgha member remove lost; then pgha reset and pgha join on it`,
		`Patroni has a member "gone" that is not a node of this cluster -> pgha member remove gone`,
		`PostgreSQL on n1 retains WAL in replication slot "gone", which belongs to no node -> on n1: pgha psql -c "SELECT pg_drop_replication_slot('gone')"`,
		`HAProxy on n2 has a server "gone" that is not a node of this cluster -> on n2: pgha logs haproxy shows why HAProxy was not reloaded`,
	}
	if d := cmp.Diff(want, got); d != "" {
		t.Errorf("ghosts (-want +got):\n%s", d)
	}
}
