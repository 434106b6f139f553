package recovery

import (
	"context"
	"fmt"
	"slices"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/internal/base/pgdata"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/patroni"
)

// timelinesPerSide is the number of promotions that one side of a partition can make before it reaches the timelines of another.
const timelinesPerSide = 100

// timelineDistance differs for each data node, because an operator may recover the quorum on both sides of a partition.
func timelineDistance(self string, lost []cluster.Member) int {
	distance := timelinesPerSide
	for _, m := range lost {
		if m.Role == cluster.RoleData && m.Name < self {
			distance += timelinesPerSide
		}
	}
	return distance
}

// skipTimelines keeps the new generation off the timelines that the other members may still take.
func (r *Recovery) skipTimelines(ctx context.Context, c *clientv3.Client, lost []cluster.Member, b sourceState) error {
	kept := b.kept
	prefix := patroni.Prefix(r.n.Config.Cluster)
	read, err := c.Get(ctx, prefix, clientv3.WithPrefix())
	if err != nil {
		return fmt.Errorf("read Patroni's keys: %w", err)
	}
	view, _ := r.n.ParsePatroniView(read.Kvs) // a damaged key counts as absent
	if view.Config == nil {
		return nil
	}
	// Lost members are never rewound: they stop, and keep their data. Kept members return, perhaps with commits that this node lacks.
	distance := timelineDistance(r.n.Config.Name, slices.Concat(lost, kept))
	if len(kept) > 0 || b.data.fork || !b.repository.isWriter {
		delete(view.Config, "pause") // a paused Patroni would neither start nor promote this node
	}
	config, err := view.SkipTimelines(r.newestTimeline(b.repository), distance, len(kept) > 0)
	if err != nil {
		return err
	}
	// Patroni promotes no node that has missed the last timeline of the history. The new primary writes its own history.
	_, err = c.Txn(ctx).Then(clientv3.OpPut(prefix+patroni.KeyConfig, config), clientv3.OpDelete(prefix+patroni.KeyHistory)).Commit()
	if err != nil {
		return fmt.Errorf("write the next timeline: %w", err)
	}
	return nil
}

// newestTimeline returns the highest timeline on this node and in the archive.
func (r *Recovery) newestTimeline(v repositoryView) int {
	return int(max(pgdata.NewestTimeline(r.n.Config.Postgres.DataDir), v.listed.NewestTimeline(nil)))
}
