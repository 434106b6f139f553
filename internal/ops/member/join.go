package member

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/patroni"
)

// slotTimeout bounds the look at the primary's replication slots.
const slotTimeout = 5 * time.Second

// AddLearner adds the etcd member of a joining node, as cluster.Membership
// asks for. It returns the names and peer URLs of all members.
func (ms *Members) AddLearner(ctx context.Context, peerURL string) (map[string]string, error) {
	etcd := ms.host.Etcd()
	if etcd == nil {
		return nil, ms.n.NotReadyError()
	}
	members, err := etcd.AddLearner(ctx, peerURL)
	if err != nil {
		return nil, err
	}
	out := map[string]string{}
	for _, m := range members {
		name := m.Name
		if name == "" { // it has not started yet; the roster will name it
			name = m.PeerURL
		}
		out[name] = m.PeerURL
	}
	return out, nil
}

// Admit opens this node's firewall to a member before it is told that it may
// come. The other nodes read it from the roster within their next round.
func (ms *Members) Admit(m cluster.Member) {
	ms.n.Admit(m)
	ms.host.Admit()
	ms.n.Wake()
}

// serveJoin serves joins and renewals with the store of the running etcd
// member, of which there may be several in the daemon's life.
func (ms *Members) serveJoin(w http.ResponseWriter, r *http.Request) {
	store, err := ms.n.Store()
	if err != nil {
		api.Reply(w, nil, err)
		return
	}
	ms.mu.Lock()
	if ms.server == nil || ms.server.Store != store {
		s := ms.n.State
		ms.server = &cluster.Server{
			Store: store, Identity: s.Identity(), Node: ms.n.Config.Name,
			Version: api.Version, PGMajor: ms.n.Config.PGMajor,
			Membership: ms, Replace: ms.replace, CheckAdmission: ms.refuse, OnMember: ms.Admit, KnownMembers: func() []cluster.Member { return ms.n.World().Members }, Log: ms.host.Log.With("component", "join"),
		}
		if ms.n.EncryptionKey != nil {
			ms.server.CA, ms.server.Trust = ms.host.CA, ms.n.PKI.TrustPEM
			ms.server.Key = func() (cluster.SealingKey, error) { return *ms.n.EncryptionKey, nil }
		}
	}
	h := ms.server.Handler()
	ms.mu.Unlock()
	h.ServeHTTP(w, r)
}

// refuse says why a new member cannot come, before anything has changed.
func (ms *Members) refuse(ctx context.Context, m cluster.Member, replaces string) error {
	if err := ms.slotTaken(ctx, m); err != nil || replaces != "" { // who is replaced goes first
		return err
	}
	etcd := ms.host.Etcd()
	if etcd == nil {
		return ms.n.NotReadyError()
	}
	st, err := etcd.Status(ctx)
	if err != nil {
		return err
	}
	voters, silent, answers := 0, []string{}, ms.answering(st)
	for _, e := range st.Members {
		if !e.Learner {
			if voters++; !answers[e.ID] {
				silent = append(silent, e.Name)
			}
		}
	}
	return decideGrow(ms.n.Config.Name, voters, silent)
}

// decideGrow says why etcd would take nobody in, or nil: it wants a majority as if the new
// member were a voter that is down. With a single voter it asks for nothing.
func decideGrow(self string, voters int, silent []string) error {
	if voters <= 1 || voters-len(silent) >= (voters+1)/2+1 {
		return nil
	}
	return cluster.Errorf(cluster.CodeMembership, "etcd takes nobody in while it lacks %s: start %s again; or, if it is gone for good, put a new host in its place: pgha member replace %s, on %s",
		strings.Join(silent, " and "), silent[0], silent[0], self)
}

// slotTaken refuses a data node whose replication slot would have the name of one that a
// client made: the node could not follow, or the client's changes would be gone.
func (ms *Members) slotTaken(ctx context.Context, m cluster.Member) error {
	if m.Role != cluster.RoleData {
		return nil
	}
	slot := patroni.SlotName(m.Name)
	found, logical := ms.slotOnPrimary(ctx, slot)
	if !found {
		return nil
	}
	w := ms.n.World()
	return decideSlot(m.Name, slot, logical, w.FormerSlots(nil)[slot] || slices.ContainsFunc(w.Members, func(o cluster.Member) bool { return patroni.SlotName(o.Name) == slot }))
}

// slotOnPrimary looks for a replication slot. Without a primary there is nobody to ask,
// nor to copy from, and status says so.
func (ms *Members) slotOnPrimary(ctx context.Context, slot string) (found, logical bool) {
	ctx, cancel := context.WithTimeout(ctx, slotTimeout)
	defer cancel()
	primary, err := ms.n.Primary(ctx)
	if err != nil {
		return false, false
	}
	conn, err := ms.n.ConnectPostgres(ctx, primary, "postgres")
	if err != nil {
		return false, false
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	err = conn.QueryRow(ctx, "SELECT slot_type = 'logical' FROM pg_catalog.pg_replication_slots WHERE slot_name = $1 AND NOT temporary", slot).Scan(&logical)
	return err == nil, logical
}

// decideSlot is about a slot that there is already; nodes says that a node has or had
// one of that name.
func decideSlot(name, slot string, logical, nodes bool) error {
	if !logical && nodes {
		return nil
	}
	return cluster.Errorf(cluster.CodeNameTaken, "a client has the replication slot %s, which a node called %s needs for itself: choose another name with --name; or, if nobody reads from that slot any more, drop it: pgha psql -c \"SELECT pg_drop_replication_slot('%s')\"", slot, name, slot)
}

// serveRenewal passes on what asks for new certificates, unless its own is of a life
// before. That it is on the roster is seen with a quorum.
func (ms *Members) serveRenewal(w http.ResponseWriter, r *http.Request) {
	id, err := ms.n.Caller(r)
	if err == nil {
		err = ms.n.CheckNotReplaced(r, id.Node)
	}
	if err != nil {
		api.Reply(w, nil, err)
		return
	}
	ms.serveJoin(w, r)
}
