package integrity

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/pg/datacheck"
	"pgha/internal/pg/pgbackrest"
)

// KeyEvidence is the etcd key of the evidence against backups and WAL. Evidence goes there first, so that no command waits for the
// repository. Package backup copies it in both directions.
const KeyEvidence = "backup-evidence"

// BackupEvidence returns all that the cluster knows against its backups and WAL.
func BackupEvidence(w node.World) pgbackrest.Evidence {
	return slices.Concat(w.Evidence, OpenPeriods(w.Data, w.View.Leader))
}

// OpenPeriods suspects the backups of each node that now has damage which a backup does not notice, and the WAL of such a primary.
func OpenPeriods(all map[string]api.DataState, primary string) (open pgbackrest.Evidence) {
	if state := all[primary]; slices.ContainsFunc(state.Damage, datacheck.Finding.SpreadsThroughWAL) {
		open = append(open, pgbackrest.SuspectPeriod(pgbackrest.DamagedPrimary, primary, state.Intact))
	}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if state := all[name]; state.MayTaint(state.Intact.Add(time.Second)) {
			open = append(open, pgbackrest.SuspectPeriod(pgbackrest.DamagedSource, name, state.Intact))
		}
	}
	return open
}

func storedEvidence(n *node.Node) *ops.StoredState[pgbackrest.Evidence] {
	return ops.NewStoredState[pgbackrest.Evidence](n, KeyEvidence, "the suspect backups")
}

// RecordEvidence stores dated evidence. This node's next decision uses it.
func RecordEvidence(ctx context.Context, n *node.Node, found pgbackrest.Evidence) error {
	isKnown := func() bool {
		known := n.World().Evidence
		return slices.Equal(known.Merge(found), known)
	}
	if isKnown() {
		return nil
	}
	for {
		stored, revision, err := storedEvidence(n).FetchWithRetry(ctx)
		if err == nil {
			err = storedEvidence(n).Put(ctx, stored.Merge(found), revision, nil)
		}
		if errors.Is(err, cluster.ErrConflict) && ctx.Err() == nil {
			continue
		}
		if err == nil {
			n.Wake()
			poll.Holds(ctx, 5*time.Millisecond, ops.QuorumTimeout, isKnown)
		}
		return err
	}
}
