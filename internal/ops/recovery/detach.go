package recovery

import (
	"context"
	"fmt"
	"maps"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/ops"
	"pgha/internal/pg/patroni"
)

// leaveRepository changes the new keyspace of a generation that does not continue the archive.
func (r *Recovery) leaveRepository(ctx context.Context, c *clientv3.Client, run *ops.Run, b sourceState) (err error) {
	var writes []clientv3.Op
	switch store := r.n.NewStore(c); {
	case b.detached:
		if err := r.detachSettings(ctx, store, run); err != nil {
			return err
		}
		writes, err = r.deps.Backups.DetachOps()
		writes = append(writes, clientv3.OpDelete(store.Prefix()+"notify"))
	case b.data.leavesArchive:
		writes, err = r.deps.Backups.RestartWindowOps()
	}
	if err != nil || len(writes) == 0 {
		return err
	}
	if _, err := c.Txn(ctx).Then(writes...).Commit(); err != nil {
		return fmt.Errorf("write the backup settings: %w", err)
	}
	return nil
}

// detachSettings removes the settings through which a copy would affect the original, or wait for its replicas.
func (r *Recovery) detachSettings(ctx context.Context, store *cluster.Store, run *ops.Run) error {
	before, rev, err := store.Settings(ctx)
	if err != nil {
		return err
	}
	next := before
	next.Floating, next.Strict = nil, false
	next.Postgres = r.detachParameters(before.Postgres)
	// An adopted server may have another tool's command in its own files.
	next.Postgres["archive_command"] = patroni.NoopArchiveCommand
	next.Nodes = maps.Clone(before.Nodes)
	for name, own := range next.Nodes {
		own.Postgres = r.detachParameters(own.Postgres)
		next.Nodes[name] = own
	}
	changes := config.FormatDiffs(config.Compare(before, next))
	if len(changes) == 0 {
		return nil
	}
	_, _, err = store.ChangeSettings(ctx, before, next, rev, cluster.SettingsChange{Actor: run.Actor(), What: changes})
	return err
}

func (r *Recovery) detachParameters(parameters map[string]string) map[string]string {
	out := map[string]string{}
	for name, value := range parameters {
		switch strings.ToLower(name) {
		case "archive_command", "archive_library":
		case "shared_preload_libraries":
			out[name] = r.deps.WithoutJobLibraries(value)
		default:
			out[name] = value
		}
	}
	return out
}
