package otherwriter

import (
	"context"
	"fmt"
	"slices"

	"pgha/internal/base/schedule"
	"pgha/internal/node/selffence"
	"pgha/internal/ops/backup/recoverybundle"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/pg/pgbackrest"
)

// CheckBundles reports the bundles' generations to this node. Hosts that were presumed lost can learn only from the repository
// that their cluster was restored elsewhere. If a bundle is damaged, or all are of earlier generations, it stores a new one.
func (d *Detector) CheckBundles(ctx context.Context, engine repository.Engine, repo int, backups []pgbackrest.Backup) error {
	store, ok := engine.(recoverybundle.Attacher)
	if !ok || repo != repository.External || len(backups) == 0 {
		return nil
	}
	if d.observeGeneration == nil || d.generation().Number == 0 {
		return nil // this node has no generation to compare yet
	}
	if outdated, err := d.observeBundles(ctx, store, backups); err != nil || !outdated {
		return err
	}
	return d.bundles.Store(ctx, engine, repo)
}

// observeBundles reports the bundles' generations to this node, and returns whether the repository needs a new bundle.
func (d *Detector) observeBundles(
	ctx context.Context, store recoverybundle.Attacher, backups []pgbackrest.Backup,
) (outdated bool, err error) {
	all, damaged, err := d.bundles.Read(ctx, store, backups)
	if err != nil {
		return false, err
	}
	outdated = true // until a bundle of a current generation is found
	var rival *selffence.Generation
	for _, bundle := range all {
		isRival, checkErr := d.isRival(ctx, store, bundle.Generation)
		switch {
		case checkErr != nil: // the other bundles are still examined, because one may be a successor that needs no check
			err = fmt.Errorf("could not check whether generation %d, which %s began, replaces this cluster: %w",
				bundle.Generation.Number, bundle.Generation.By, checkErr)
		case isRival:
			rival = &bundle.Generation
		default:
			isSuperseded := d.observeGeneration(bundle.Generation)
			outdated = outdated && isSuperseded
		}
	}
	if err != nil {
		return false, err
	}
	d.reportRival(rival)
	return outdated || len(damaged) > 0, nil
}

// GenerationsJob searches the external repository for a newer generation while a remote data node is unreachable. With the
// link down, the primary has no other way to learn of a forced site move.
func (d *Detector) GenerationsJob() schedule.Job {
	isCutOff := func(name string) bool {
		return d.n.InOtherSite(name) && !d.repos.NodeState(name).IsAnswering()
	}
	var known []string // the files at the last successful search
	return schedule.Job{
		Name: "look for a forced site move", Every: repository.PollInterval,
		While: func() bool {
			v, _ := d.settings.Get()
			return v.IsOnWithExternalRepo() && d.n.AdmitsWriters() && slices.ContainsFunc(d.n.DataNodes(), isCutOff)
		},
		Run: func(ctx context.Context) error {
			// Each generation has its own file names. The scheduler reports an unreadable repository.
			store := d.repos.Runner(d.n.Paths.BackupConf())
			if files, err := store.Attachments(ctx, repository.External); err == nil && !slices.Equal(files, known) {
				if _, err := d.observeBundles(ctx, store, nil); err == nil {
					known = files
				}
			}
			return nil
		},
	}
}
