package node

import (
	"context"
	"fmt"
	"slices"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/internal/gate"
	"pgha/internal/pg/patroni"
)

// GatePrefix is the etcd prefix of the gate's keys. It is separate because the gate record changes twice a second, which must not
// wake watchers of the other keys.
const GatePrefix = "/pgha-gate/"

type gateStore struct{ n *Node }

// GateStore returns a store that runs the gate's transactions on the local etcd member.
func (n *Node) GateStore() gate.Store { return gateStore{n} }

// GateKey returns the etcd key of the gate record.
func (n *Node) GateKey() string { return GatePrefix + n.State.ClusterID + "/record" }

// Do implements gate.Store. The transaction reads all keys after its write, so the result also shows why a comparison failed.
// Every member writes each lease renewal to disk, so the reads appear once and not in both branches.
func (s gateStore) Do(ctx context.Context, op gate.Op) (gate.Result, error) {
	c, err := s.n.Etcd()
	if err != nil {
		return gate.Result{}, err
	}
	prefix := patroni.Prefix(s.n.Config.Cluster)
	leader, member := prefix+patroni.KeyLeader, prefix+patroni.KeyMembers+s.n.Config.Name
	reads := []clientv3.Op{clientv3.OpGet(s.n.GateKey()), clientv3.OpGet(prefix, clientv3.WithPrefix())}
	var cmps []clientv3.Cmp
	requireRevision := func(key string, want *int64) {
		if want != nil {
			cmps = append(cmps, clientv3.Compare(clientv3.ModRevision(key), "=", *want))
		}
	}
	requireRevision(s.n.GateKey(), op.Record)
	requireRevision(prefix+patroni.KeySync, op.Sync)
	requireRevision(prefix+patroni.KeyConfig, op.Config)
	switch {
	case op.Leader == nil:
	case *op.Leader == "":
		cmps = append(cmps, clientv3.Compare(clientv3.CreateRevision(leader), "=", 0))
	default:
		cmps = append(cmps, clientv3.Compare(clientv3.Value(leader), "=", *op.Leader))
	}
	if op.Lease != nil {
		cmps = append(cmps, clientv3.Compare(clientv3.LeaseValue(member), "=", *op.Lease))
	}
	var write []clientv3.Op
	if op.Kind != gate.Read {
		puts := []clientv3.Op{clientv3.OpPut(s.n.GateKey(), op.Put.Encode())}
		if op.TakeLeader != 0 {
			puts = append(puts, clientv3.OpPut(leader, s.n.Config.Name, clientv3.WithLease(clientv3.LeaseID(op.TakeLeader))))
		}
		if op.SkipTimelines != 0 {
			config, err := s.configWithSkippedTimelines(ctx, op.SkipTimelines)
			if err != nil {
				return gate.Result{}, err
			}
			// First, because Patroni must not see the leader key without it. The transaction compares the configuration's revision.
			puts = slices.Insert(puts, 0, clientv3.OpPut(prefix+patroni.KeyConfig, config), clientv3.OpDelete(prefix+patroni.KeyFailover))
		}
		write = append(write, clientv3.OpTxn(cmps, puts, nil))
	}
	resp, err := c.Txn(ctx).Then(append(write, reads...)...).Commit()
	if err != nil {
		return gate.Result{}, fmt.Errorf("access the lease record (%s): %w", op.Kind, err)
	}
	got := resp.Responses[len(write):]
	r := gate.Result{Committed: op.Kind == gate.Read || resp.Responses[0].GetResponseTxn().GetSucceeded()}
	r.View, err = s.parseView(got[0].GetResponseRange().Kvs, got[1].GetResponseRange().Kvs)
	return r, err
}

func (s gateStore) configWithSkippedTimelines(ctx context.Context, timeline int) (string, error) {
	l, err := s.n.Leadership(ctx)
	if err != nil {
		return "", err
	}
	return l.View.SkipTimelines(timeline, patroni.UnrecordedPromotions, false)
}

// gateSync converts the sync key. It leaves out the revision.
func gateSync(s patroni.SyncState) gate.Sync {
	return gate.Sync{Leader: s.Leader, Standbys: s.Standbys, Quorum: s.Quorum, Strict: s.Strict}
}

func (s gateStore) parseView(gateKVs, patroniKVs []*mvccpb.KeyValue) (gate.View, error) {
	var v gate.View
	if len(gateKVs) > 0 {
		r, err := gate.ParseRecord(gateKVs[0].Value)
		if err != nil {
			return v, err
		}
		v.Record, v.RecordRev = &r, gateKVs[0].ModRevision
	}
	statusKey := patroni.Prefix(s.n.Config.Cluster) + patroni.KeyStatus
	for _, kv := range patroniKVs {
		if string(kv.Key) == statusKey {
			v.History = kv.CreateRevision
		}
	}
	// Unparsable Patroni keys prevent a takeover but do not affect the current owner.
	c, err := s.n.ParsePatroniView(patroniKVs)
	v.NoFailover = err != nil || c.Config == nil
	v.Sync = gateSync(c.Sync)
	v.Sync.Rev, v.ConfigRev = c.ModRevisions[patroni.KeySync], c.ModRevisions[patroni.KeyConfig]
	v.Leader, v.Paused, v.Optime = c.Leader, c.Paused, c.Status.Optime
	v.Synchronous, v.MaxLag, v.SystemID = c.Synchronous(), c.MaxLag(), c.SystemID
	owner := ""
	if v.Record != nil {
		owner = v.Record.Owner
	}
	if c.Request.DescribePending(owner) != "" {
		v.SwitchoverTarget = c.Request.Member
	}
	succession := PublishedSuccession(c, owner)
	succession.Paused = false // the gate has its own rules for a pause
	successor, _ := succession.Predict()
	v.HasSuccessor = successor != ""
	for _, m := range c.Members {
		if m.Name == owner {
			v.Timeline = m.Timeline
		}
		if m.Name == s.n.Config.Name {
			v.Lease, v.NoFailover = m.LeaseID, v.NoFailover || m.NoFailover()
		}
	}
	return v, nil
}
