package inplace

import (
	"context"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/internal/node"
	"pgha/internal/ops/restore/selection"
	"pgha/internal/pg/patroni"
)

// forkTo returns the record of the switch to a timeline, and says where the former data is.
func (op operation) forkTo(timeline uint32) (fork selection.Fork, former string) {
	fork = selection.Fork{At: op.Stopped, From: op.StoppedTimeline, To: timeline, Description: op.String(), Node: op.Node}
	switch {
	case op.WasEmpty:
		return fork, "there was no former data"
	case op.Discard:
		return fork, "the former data was overwritten"
	}
	if !op.keepsFormerData() {
		fork.Aside = op.Aside
	}
	return fork, "the former data is in " + op.Aside
}

// switchTimeline returns the etcd operations that let the restored timeline serve. They delete what Patroni knows of the former one,
// including the WAL position that a new primary must have. After a rescue, or a restore on an empty node, they also tell the other
// nodes to move the diverged data of an earlier timeline aside instead of rewinding it.
func (op operation) switchTimeline(ctx context.Context, n *node.Node, timeline uint32) ([]clientv3.Op, error) {
	writes := deletePatroniKeys(n, patroni.KeyStatus, patroni.KeySync, patroni.KeyFailover)
	if op.Rescue == nil && !op.WasEmpty {
		return writes, nil
	}
	l, err := n.Leadership(ctx)
	if err != nil || l.View.Config == nil {
		return writes, err
	}
	config, err := l.View.SkipTimelines(int(timeline), 0, true)
	return append(writes, clientv3.OpPut(patroni.Prefix(n.Config.Cluster)+patroni.KeyConfig, config)), err
}

// deletePatroniKeys returns etcd operations that delete Patroni's state of another timeline, which would prevent any promotion.
func deletePatroniKeys(n *node.Node, keys ...string) (ops []clientv3.Op) {
	for _, key := range keys {
		ops = append(ops, clientv3.OpDelete(patroni.Prefix(n.Config.Cluster)+key))
	}
	return ops
}
