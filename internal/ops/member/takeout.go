package member

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/ops"
	"pgha/internal/ops/switchover"
	"pgha/internal/pg/patroni"
)

// Departure is a member that is taken out.
type Departure struct {
	Name string
	// Member is the etcd member that the node is known to have, or 0 for whichever
	// it has.
	Member  uint64
	By, Why string // who wanted it, as root@n1, and what was done, in words
	Token   string // the id of the join token with which another takes its place; "" = nobody does
	Heir    string // the name of that one
}

// TakeOut removes another node's etcd member, then its entry in the roster,
// which closes the firewalls to it and is what it will be told when it comes
// back, then what else there is of it in the cluster. It ends when all is
// committed. A step that was done before is fine, so that it can be repeated
// after any failure, by any member. It refuses, with [cluster.ErrConflict], to
// take out a voter that etcd cannot do without as this node sees it.
func (ms *Members) TakeOut(ctx context.Context, d Departure) error {
	ms.turn.Lock()
	defer ms.turn.Unlock()
	etcd := ms.host.Etcd()
	store, err := ms.n.Store()
	if etcd == nil || err != nil {
		return ms.n.NotReadyError()
	}
	refuse := func(why string) error {
		return cluster.Errorf(cluster.CodeConflict, "%s does not take %s out of the cluster: %s", ms.n.Config.Name, d.Name, why)
	}
	if d.Name == ms.n.Config.Name || ms.host.Leaves() {
		return refuse("another member has to, one that stays")
	}
	// The store's reads are linearizable: what this member knows of etcd's
	// membership afterwards is no older than the question.
	roster, _, err := store.Members(ctx)
	if err != nil {
		return err
	}
	st, err := etcd.Status(ctx)
	if err != nil {
		return err
	}
	member, o := ms.observeTakeOut(d.Name, roster, st)
	if d.Member != 0 && member.ID != 0 && member.ID != d.Member {
		// Which one it has now is not for whoever asks with an old one.
		return refuse(fmt.Sprintf("its etcd member is not %x any more: it has joined again", d.Member))
	}
	if why := quorumWithout(o); why != "" {
		return refuse(why)
	}
	if member.ID != 0 {
		ms.n.Log.Warn("taking a member out of the cluster", "member", d.Name, "id", fmt.Sprintf("%x", member.ID), "by", d.By, "why", d.Why)
		if err := removeFromEtcd(ctx, etcd, st, member.ID); err != nil {
			return err
		}
		d.Member = member.ID
	}
	return ms.forget(ctx, store, d, roster)
}

// UnlessTakingOut calls move, unless this node is taking a member out. It is for whoever
// moves etcd's leadership: that might go to the very member which has just been relieved of it.
func (ms *Members) UnlessTakingOut(move func() error) error {
	if !ms.turn.TryLock() {
		return nil
	}
	defer ms.turn.Unlock()
	return move()
}

// forget takes what there is of a node, but its etcd member, out of the cluster.
func (ms *Members) forget(ctx context.Context, store *cluster.Store, d Departure, roster []cluster.Member) error {
	var entry cluster.Member
	if i := slices.IndexFunc(roster, func(m cluster.Member) bool { return m.Name == d.Name }); i >= 0 {
		entry = roster[i]
	}
	if entry.Rev != 0 {
		if err := store.RetainSANs(ctx, entry); err != nil {
			return err
		}
		f := cluster.FormerMember{Name: d.Name, Addr: entry.Addr, Role: entry.Role, MemberID: d.Member, RemovedAt: time.Now(), By: d.By, Why: d.Why}
		if err := store.RetireMember(ctx, entry, f); err != nil {
			return err
		}
		ms.n.Event(api.EventMembership, d.Name, cmp.Or(d.By, api.ActorPgha), "%s (%s, %s) is no member any more: %s", d.Name, entry.Role, entry.Addr, d.Why)
	}
	ms.n.Wake()
	if _, err := store.RevokeNodeTokens(ctx, d.Name, entry.TokenID, d.Token); err != nil {
		return err
	}
	c, err := ms.n.Etcd()
	if err != nil {
		return err
	}
	// Patroni would keep the node's replication slot until its key ends with its
	// session, after a minute. The lock of an operation that ran on the node has
	// nobody who could give it back.
	own := patroni.Prefix(ms.n.Config.Cluster) + patroni.KeyMembers + d.Name
	if _, err := c.Delete(ctx, own); err != nil {
		return fmt.Errorf("delete Patroni's key of %s: %w", d.Name, err)
	}
	if err := ms.breakLockOf(ctx, c, d.Name); err != nil {
		return err
	}
	if err := store.DeleteNodeSettings(ctx, d.Name, d.Heir == d.Name); err != nil {
		return err
	}
	// The primary's Patroni sees the change in its next round, too; a witness may not ask it.
	if w := ms.n.World(); w.Secrets != nil {
		switchover.Waker(ms.n)(ctx, w.View.Leader)
	}
	return nil
}

// breakLockOf ends the lock of an operation that ran on a node which is no member
// any more.
func (ms *Members) breakLockOf(ctx context.Context, c *clientv3.Client, name string) error {
	r, err := c.Get(ctx, ops.LockKey(ms.n))
	if err != nil {
		return fmt.Errorf("read lock: %w", err)
	}
	for _, kv := range r.Kvs {
		var o ops.LockInfo
		if json.Unmarshal(kv.Value, &o) != nil || o.Node != name {
			continue
		}
		key := string(kv.Key)
		if _, err := c.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(key), "=", kv.ModRevision)).Then(clientv3.OpDelete(key)).Commit(); err != nil {
			return fmt.Errorf("end the lock of %s: %w", name, err)
		}
	}
	return nil
}

// answering are the etcd members that have answered lately, this one among them.
func (ms *Members) answering(st api.EtcdStatus) map[uint64]bool {
	answers := map[uint64]bool{st.MemberID: true}
	for _, r := range ms.n.Peers.RecentReports() {
		answers[r.Etcd.MemberID] = true
	}
	return answers
}

// observeTakeOut finds a node's etcd member, the zero value if there is none,
// and what its removal would do to the quorum as this node sees it.
func (ms *Members) observeTakeOut(name string, roster []cluster.Member, st api.EtcdStatus) (api.EtcdMember, leaveObservation) {
	answers := ms.answering(st)
	url := ""
	for _, m := range roster {
		if m.Name == name {
			url = m.PeerURL()
		}
	}
	var found api.EtcdMember
	o := leaveObservation{members: len(roster)}
	for _, m := range st.Members {
		if m.Name == name || m.PeerURL == url || fmt.Sprintf("%x", m.ID) == name {
			found = m
			o.voter, o.silent = !m.Learner, !answers[m.ID]
		}
		if !m.Learner {
			o.voters++
			if answers[m.ID] {
				o.answering++
			}
		}
	}
	return found, o
}

// removeFromEtcd removes another member. If that one leads, it is relieved
// first: a leader of two voters that ends before the other has heard of the
// removal would leave that one without a quorum for ever.
func removeFromEtcd(ctx context.Context, etcd Etcd, st api.EtcdStatus, id uint64) error {
	if st.LeaderID == id && !st.Learner {
		if err := etcd.MoveLeader(ctx, st.MemberID); err != nil {
			return err
		}
	}
	return etcd.Remove(ctx, id)
}
