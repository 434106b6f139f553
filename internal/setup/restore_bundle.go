package setup

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"pgha/internal/ops/backup"
	"pgha/internal/ops/recovery"
	"pgha/internal/pg/pgbackrest"
)

// openedBundle is a recovery bundle with its unpacked state.
type openedBundle struct {
	backup.Bundle
	saved recovery.BundleContents
}

// newestBundle reads the repository's recovery bundles and returns the newest. It unpacks them below r.dir.
func (r *restoreRun) newestBundle(ctx context.Context, engine pgbackrest.Runner, repo int, backups []pgbackrest.Backup,
) (openedBundle, error) {
	if len(backups) == 0 {
		return openedBundle{}, fmt.Errorf("%s has no backup of this cluster: use --store to name the location that contains the directory %s",
			r.Key.Store, r.Key.ClusterID)
	}
	bundles, damaged, err := r.Key.Bundles(ctx, engine, repo, backups)
	for _, file := range damaged {
		r.Progress("warning: the recovery bundle %s is damaged: recent changes of settings, CA and passwords may be lost", file)
	}
	if err != nil {
		return openedBundle{}, err
	}
	var all []openedBundle
	for _, b := range bundles {
		saved, err := recovery.OpenBundle(ctx, b.State, r.dir)
		if err != nil {
			return openedBundle{}, err
		}
		all = append(all, openedBundle{b, saved})
	}
	return slices.MaxFunc(all, compareBundles), nil
}

// compareBundles orders bundles by generation, then by etcd's revision. The nodes' clocks may differ.
func compareBundles(a, b openedBundle) int {
	g, h := a.Generation, b.Generation
	return cmp.Or(cmp.Compare(g.Number, h.Number), g.At.Compare(h.At), cmp.Compare(g.ID, h.ID),
		cmp.Compare(a.saved.Info.Revision, b.saved.Info.Revision))
}
