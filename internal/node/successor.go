package node

import (
	"slices"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/patroni"
)

// PublishedSuccession describes the members by Patroni's keys alone, for callers that cannot wait for their reports.
func PublishedSuccession(v patroni.ClusterView, primary string) api.Succession {
	s := api.Succession{Primary: primary, Paused: v.Paused, Async: !v.Synchronous(), MaxLag: v.MaxLag()}
	for _, key := range v.Members {
		s.Members = append(s.Members, PublishedMember(v, key.Name))
	}
	return s
}

// PublishedMember describes a data node by Patroni's keys. It omits the timeline and the lag, which the keys show a loop too late.
func PublishedMember(v patroni.ClusterView, name string) api.MemberStatus {
	key, hasKey := v.Member(name)
	m := api.MemberStatus{Name: name, Role: cluster.RoleData, Reachable: hasKey, State: key.State,
		Sync: slices.Contains(v.Sync.Standbys, name), NoFailover: key.NoFailover()}
	if key.Role == patroni.RoleReplica && patroni.IsRunningState(key.State) {
		m.Postgres = api.Replica
	}
	return m
}
