package integrity

import (
	"context"
	"slices"

	"pgha/api"
	"pgha/internal/node"
	"pgha/internal/pg/datacheck"
)

// RecordChecksumFailures stores that this node's PostgreSQL has read a damaged page, because a crash resets its count.
func RecordChecksumFailures(ctx context.Context, n *node.Node, count int64) error {
	if known := n.World().Data[n.Config.Name]; known.IsDamaged() || known.ChecksumFailures == count {
		return nil
	}
	return updateNode(ctx, n, n.Config.Name, func(state *api.DataState) {
		switch {
		case count == 0:
			state.ChecksumFailures = 0
		case count != state.ChecksumFailures && !state.IsDamaged():
			state.Reported = "PostgreSQL has read a page with a wrong checksum"
		}
	})
}

const brokenCatalog = "PostgreSQL cannot read a system catalog of the database postgres"

// recordBrokenCatalog stores damage that keeps a node from being verified.
func recordBrokenCatalog(ctx context.Context, n *node.Node, name string) error {
	return updateNode(ctx, n, name, func(state *api.DataState) { state.Reported = brokenCatalog })
}

// RecordBackup stores what a backup has shown about the node from which it was read.
func RecordBackup(ctx context.Context, n *node.Node, name string, backup api.Backup) error {
	if !backup.Full && !backup.Damaged {
		return nil
	}
	return updateNode(ctx, n, name, func(state *api.DataState) {
		switch {
		case !backup.Damaged:
			state.BackupRead = backup.Started
		case !state.IsDamaged():
			state.Reported = "the backup " + backup.Label + " has a page with a wrong checksum"
		}
	})
}

// RecordCopy stores that a node has replaced its data with a copy of another's. It then lacks whatever its source lacks.
func RecordCopy(ctx context.Context, n *node.Node, name, source string) error {
	_, err := update(ctx, n, func(all states) {
		inherited := slices.Clone(all[source].Damage)
		inherited = slices.DeleteFunc(inherited, func(f datacheck.Finding) bool { return !f.IsLoss() })
		for i := range inherited {
			inherited[i].Node = name
		}
		all[name] = api.DataState{Intact: all[source].Intact, Damage: inherited}
	})
	return err
}
