package member

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/pg/patroni"
)

func (ms *Members) serveList(w http.ResponseWriter, r *http.Request) {
	l, err := ms.list(r.Context())
	api.Reply(w, l, err)
}

// list asks all members, and needs a quorum.
func (ms *Members) list(ctx context.Context) (api.MemberList, error) {
	etcd := ms.host.Etcd()
	store, err := ms.n.Store()
	if r := ms.host.Removed(); r != nil {
		return api.MemberList{}, cluster.Errorf(cluster.CodeNoMember, "%s: %s", r.Text(ms.n.State.ClusterName), config.RemovalRemedy)
	}
	if etcd == nil || err != nil {
		return api.MemberList{}, ms.n.NotReadyError()
	}
	read, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	roster, _, err := store.Members(read)
	if err != nil {
		return api.MemberList{}, err
	}
	former, err := store.FormerMembers(read)
	if err != nil {
		return api.MemberList{}, err
	}
	st, err := etcd.Status(read)
	if err != nil {
		return api.MemberList{}, err
	}
	s := ms.n.Status(ctx)
	l := api.MemberList{Members: []api.MemberInfo{}, Ghosts: []api.Ghost{}, Former: former}
	for _, m := range roster {
		l.Members = append(l.Members, memberInfo(m, s, st, time.Now()))
	}
	l.Ghosts = append(l.Ghosts, findGhosts(roster, st.Members, ms.n.World().View, ms.tracesOf(ctx, s))...)
	return l, nil
}

func memberInfo(m cluster.Member, s api.Status, st api.EtcdStatus, now time.Time) api.MemberInfo {
	i := api.MemberInfo{Name: m.Name, Role: m.Role, Address: m.Addr.String(), API: m.APIAddr(), Version: m.Version, State: string(m.State), Etcd: api.EtcdNone, Since: m.JoinedAt}
	e, ok := etcdMemberOf(m, st.Members)
	if ok {
		i.Etcd, i.EtcdLeader, i.EtcdID = api.EtcdVoter, e.ID == st.LeaderID, fmt.Sprintf("%x", e.ID)
		if e.Learner {
			i.Etcd = api.EtcdLearner
		}
	}
	for _, r := range s.Members {
		if r.Name != m.Name {
			continue
		}
		i.Postgres = r.Postgres
		if r.Version != "" {
			i.Version = r.Version
		}
		if m.State == cluster.StateMember && !r.Reachable {
			i.State = "unreachable"
		}
	}
	if m.State == cluster.StateJoining && now.Sub(m.JoinedAt) > cluster.AbandonedJoinTimeout && !e.Started {
		i.State = "abandoned"
	}
	return i
}

// etcdMemberOf finds a node's etcd member.
func etcdMemberOf(m cluster.Member, members []api.EtcdMember) (api.EtcdMember, bool) {
	i := slices.IndexFunc(members, func(e api.EtcdMember) bool { return e.Name == m.Name || e.PeerURL == m.PeerURL() })
	if i < 0 {
		return api.EtcdMember{}, false
	}
	return members[i], true
}

// Traces are what a data node has of the members, beyond etcd.
type Traces struct {
	Slots   []string `json:"slots"`   // of its PostgreSQL, for standbys
	Servers []string `json:"servers"` // of its HAProxy
	Primary bool     `json:"primary"`
}

const pathTraces = "/v1/members/traces"

func (ms *Members) serveTraces(w http.ResponseWriter, r *http.Request) {
	api.Reply(w, ms.host.Traces(r.Context()), nil)
}

// tracesOf asks the data nodes that answer.
func (ms *Members) tracesOf(ctx context.Context, s api.Status) map[string]Traces {
	out := map[string]Traces{}
	for _, m := range ms.n.World().Members {
		switch {
		case m.Role != cluster.RoleData:
		case m.Name == ms.n.Config.Name:
			out[m.Name] = ms.host.Traces(ctx)
		case slices.ContainsFunc(s.Members, func(r api.MemberStatus) bool { return r.Name == m.Name && r.Reachable }):
			var t Traces
			ask, cancel := context.WithTimeout(ctx, 2*node.PeerTimeout)
			if ms.n.Peers.Call(ask, http.MethodGet, m.APIAddr(), pathTraces, nil, &t) == nil {
				out[m.Name] = t
			}
			cancel()
		}
	}
	return out
}

// findGhosts names what stands in the cluster for nobody, and the reverse: nodes
// that etcd does not know.
func findGhosts(roster []cluster.Member, members []api.EtcdMember, v patroni.ClusterView, seen map[string]Traces) []api.Ghost {
	var out []api.Ghost
	add := func(mend, format string, args ...any) {
		out = append(out, api.Ghost{What: fmt.Sprintf(format, args...), Mend: mend})
	}
	for _, e := range members {
		if slices.ContainsFunc(roster, func(m cluster.Member) bool { return m.Name == e.Name || m.PeerURL() == e.PeerURL }) {
			continue
		}
		kind := api.EtcdVoter
		if e.Learner {
			kind = api.EtcdLearner
		}
		add(fmt.Sprintf("pgha member remove %x", e.ID), "etcd has a %s %q (%s) that is no node of this cluster", kind, e.Name, e.PeerURL)
	}
	for _, m := range roster {
		if _, ok := etcdMemberOf(m, members); ok {
			continue
		}
		add("pgha member remove "+m.Name+"; then pgha reset and pgha join on it", "%s is on the node list, but has no etcd member", m.Name)
	}
	for _, k := range v.Members {
		if !node.HasMember(roster, k.Name) {
			add("pgha member remove "+k.Name, "Patroni has a member %q that is no node of this cluster", k.Name)
		}
	}
	slots, _ := v.Config["slots"].(map[string]any)
	for _, name := range slices.Sorted(maps.Keys(seen)) {
		t := seen[name]
		for _, slot := range t.Slots {
			if _, meant := slots[slot]; !meant && !node.HasMember(roster, slot) && t.Primary {
				add(fmt.Sprintf("on %s: pgha psql -c \"SELECT pg_drop_replication_slot('%s')\"", name, slot), "PostgreSQL on %s keeps WAL in a replication slot %q for nobody", name, slot)
			}
		}
		for _, server := range t.Servers {
			if !node.HasMember(roster, server) {
				add(fmt.Sprintf("on %s: pgha logs haproxy says why it has not been loaded again", name), "HAProxy on %s has a server %q that is no node of this cluster", name, server)
			}
		}
	}
	return out
}
