package node

import (
	"context"
	"encoding/json"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/internal/gate"
)

const maxFailoverRecords = 50

func (n *Node) failoverDir() string { return GatePrefix + n.State.ClusterID + "/failovers/" }

// RecordFailover stores the record of a failover to this node.
func (n *Node) RecordFailover(ctx context.Context, f gate.Failover) error {
	c, err := n.Etcd()
	if err != nil {
		return err
	}
	value, err := json.Marshal(f)
	if err != nil {
		return fmt.Errorf("encode failover: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	key := func(epoch uint64) string { return fmt.Sprintf("%s%020d", n.failoverDir(), epoch) }
	ops := []clientv3.Op{clientv3.OpPut(key(f.Epoch), string(value))}
	if f.Epoch > maxFailoverRecords {
		ops = append(ops, clientv3.OpDelete(key(0), clientv3.WithRange(key(f.Epoch-maxFailoverRecords))))
	}
	if _, err := c.Txn(ctx).Then(ops...).Commit(); err != nil {
		return fmt.Errorf("store the failover record: %w", err)
	}
	return nil
}

// Failovers returns up to limit failover records, newest first. It needs no quorum.
func (n *Node) Failovers(ctx context.Context, limit int64) []gate.Failover {
	c, err := n.Etcd()
	if err != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	r, err := c.Get(ctx, n.failoverDir(), clientv3.WithPrefix(), clientv3.WithSerializable(),
		clientv3.WithSort(clientv3.SortByKey, clientv3.SortDescend), clientv3.WithLimit(limit))
	if err != nil {
		return nil
	}
	var out []gate.Failover
	for _, kv := range r.Kvs {
		var f gate.Failover
		if json.Unmarshal(kv.Value, &f) == nil {
			out = append(out, f)
		}
	}
	return out
}
