package member

import (
	"context"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/pg/patroni"
	"pgha/internal/pg/pgbackrest"
)

const slotQueryTimeout = 5 * time.Second

// AddLearner implements cluster.Membership. It adds the etcd member of a joining node and returns the peer URLs of all members by name.
func (m *Manager) AddLearner(ctx context.Context, peerURL string) (map[string]string, error) {
	etcd := m.deps.Etcd()
	if etcd == nil {
		return nil, m.n.NotReadyError()
	}
	members, err := etcd.AddLearner(ctx, peerURL)
	if err != nil {
		return nil, err
	}
	out := map[string]string{}
	for _, member := range members {
		name := member.Name
		if name == "" { // not started yet; the member list will name it
			name = member.PeerURL
		}
		out[name] = member.PeerURL
	}
	return out, nil
}

// Admit opens this node's firewall to a member before its join is acknowledged. The other nodes read the member list in their
// next reconcile pass.
func (m *Manager) Admit(member cluster.Member) {
	m.n.Admit(member)
	m.deps.Admit()
	m.n.Wake()
}

// serveJoin serves joins and certificate renewals. It uses the current store, because etcd may restart during the daemon's lifetime.
func (m *Manager) serveJoin(w http.ResponseWriter, r *http.Request) {
	store, err := m.n.Store()
	if err != nil {
		api.Reply(w, nil, err)
		return
	}
	m.mu.Lock()
	if m.server == nil || m.server.Store != store {
		s := m.n.State
		m.server = &cluster.Server{
			Store: store, Identity: s.Identity(), Node: m.n.Config.Name,
			APIAddr: netip.AddrPortFrom(m.n.Config.Address, m.n.Config.Ports.API).String(),
			Version: api.Version, PGMajor: m.n.Config.PGMajor,
			Membership: m, Replace: m.replace, CheckAdmission: m.checkJoin, OnMember: m.Admit,
			KnownMembers: func() []cluster.Member { return m.n.World().Members }, Log: m.deps.Log.With("component", "join"),
			ExtensionPackages: func() []string { return m.n.World().Settings.ExtensionPackages },
		}
		if m.n.EncryptionKey != nil {
			m.server.CA, m.server.Trust = m.deps.CA, m.n.PKI.TrustPEM
			m.server.RepositoryUID = m.repositoryUID
			m.server.Key = func() (cluster.SealingKey, error) { return *m.n.EncryptionKey, nil }
		}
	}
	h := m.server.Handler()
	m.mu.Unlock()
	h.ServeHTTP(w, r)
}

// repositoryUID returns [cluster.Hello.RepositoryUID].
func (m *Manager) repositoryUID() uint32 {
	backups := m.n.World().Backups
	if backups == nil || !backups.On {
		return 0
	}
	if store, err := pgbackrest.ParseStore(backups.Store); err != nil || store.Kind != pgbackrest.Directory {
		return 0
	}
	return m.deps.Programs.DatabaseUser().UID
}

// checkJoin returns an error if a new member cannot join. It runs before any change.
func (m *Manager) checkJoin(ctx context.Context, member cluster.Member, replaces string) error {
	if err := m.n.RequireClock(ctx); err != nil {
		return err
	}
	if member.Role == cluster.RoleData {
		if err := m.n.RequireReady(ctx, node.StepSendCopy, m.n.World().View.Leader); err != nil {
			return err
		}
	}
	if err := m.checkFloating(ctx, member); err != nil {
		return err
	}
	if err := m.checkSlotName(ctx, member); err != nil || replaces != "" { // the replaced member is removed first
		return err
	}
	etcd := m.deps.Etcd()
	if etcd == nil {
		return m.n.NotReadyError()
	}
	st, err := etcd.Status(ctx)
	if err != nil {
		return err
	}
	voters, unreachable, reachable := 0, []string{}, m.reachableEtcdIDs(st)
	for _, e := range st.Members {
		if !e.Learner {
			if voters++; !reachable[e.ID] {
				unreachable = append(unreachable, e.Name)
			}
		}
	}
	if err := decideAddLearner(m.n.World().Members, member, len(st.Members)-voters); err != nil {
		return err
	}
	return decideAddMember(m.n.Config.Name, voters, unreachable)
}

// formerLearnerLimit is the limit of versions without sites. Each etcd member applies its own limit to a membership change, so
// members with different limits would disagree on the result.
const formerLearnerLimit = 2

// decideAddLearner returns an error if the cluster's size or versions do not allow m. learners counts etcd's present learners.
func decideAddLearner(members []cluster.Member, m cluster.Member, learners int) error {
	hasSites := m.Site != "" || cluster.HasSites(members)
	if hasSites && len(members) >= cluster.MaxMembersWithSites {
		return cluster.Errorf(cluster.CodeConflict, "a cluster with several sites can have at most %d members: "+
			"remove one first (pgha member list)", cluster.MaxMembersWithSites)
	}
	if m.Site != "" || learners >= formerLearnerLimit {
		return node.RequireOneVersion(members)
	}
	return nil
}

// decideAddMember returns an error if etcd would reject a new member. Unless it has a single voter, etcd requires a quorum with
// the new member counted as a voter that is down.
func decideAddMember(self string, voters int, unreachable []string) error {
	if voters <= 1 || voters-len(unreachable) >= (voters+1)/2+1 {
		return nil
	}
	return cluster.Errorf(cluster.CodeMembership, "etcd accepts no new members while it cannot reach %s: start %s again; or, "+
		"if it is permanently lost, replace it: pgha member replace %s, on %s",
		strings.Join(unreachable, " and "), unreachable[0], unreachable[0], self)
}

// checkSlotName refuses a data node whose replication slot name collides with a client's slot. Either the node could not
// replicate or the client's changes would be lost.
func (m *Manager) checkSlotName(ctx context.Context, member cluster.Member) error {
	if member.Role != cluster.RoleData {
		return nil
	}
	slot := patroni.SlotName(member.Name)
	found, logical := m.findSlotOnPrimary(ctx, slot)
	if !found {
		return nil
	}
	w := m.n.World()
	return decideSlot(member.Name, slot, logical,
		w.FormerSlots(nil)[slot] || slices.ContainsFunc(w.Members, func(o cluster.Member) bool { return patroni.SlotName(o.Name) == slot }))
}

// findSlotOnPrimary looks up a replication slot. A missing primary is not an error here: the new node then has no source to copy
// from, which status reports.
func (m *Manager) findSlotOnPrimary(ctx context.Context, slot string) (found, logical bool) {
	ctx, cancel := context.WithTimeout(ctx, slotQueryTimeout)
	defer cancel()
	conn, err := m.n.ConnectPrimary(ctx, "postgres")
	if err != nil {
		return false, false
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	err = conn.QueryRow(ctx, "SELECT slot_type = 'logical' FROM pg_catalog.pg_replication_slots WHERE slot_name = $1 AND NOT temporary", slot).Scan(&logical)
	return err == nil, logical
}

// decideSlot refuses an existing slot unless it is the physical slot of a current or former node.
func decideSlot(name, slot string, logical, ownedByNode bool) error {
	if !logical && ownedByNode {
		return nil
	}
	return cluster.Errorf(cluster.CodeNameTaken,
		"a client has the replication slot %s, which a node named %s needs: choose another name with --name; or, "+
			"if the slot is unused, drop it: pgha psql -c \"SELECT pg_drop_replication_slot('%s')\"", slot, name, slot)
}

// serveRenewal serves a certificate renewal, unless the caller's certificate belongs to an earlier incarnation of the node.
// Membership is checked with a quorum read.
func (m *Manager) serveRenewal(w http.ResponseWriter, r *http.Request) {
	id, err := m.n.Caller(r)
	if err == nil {
		err = m.n.CheckNotReplaced(r, id.Node)
	}
	if err == nil {
		err = m.n.RequireClock(r.Context())
	}
	if err != nil {
		api.Reply(w, nil, err)
		return
	}
	m.serveJoin(w, r)
}
