package repository

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	"pgha/api"
	"pgha/internal/base/schedule"
	"pgha/internal/ops/backup/settings"
	"pgha/internal/pg/pgbackrest"
)

const (
	replicaCheckInterval, replicaRecheckInterval = 5 * time.Minute, 10 * time.Second
	replicaCheckTimeout                          = 20 * time.Second
	// replicaReportDelay exceeds the time in which a new node installs pgBackRest, and in which the primary notices an outage.
	replicaReportDelay = 90 * time.Second
)

// ReplicaCheckJob reports a node that could not archive if it became the primary. An outage of the repository itself has the primary's
// conditions.
func (a *Access) ReplicaCheckJob() schedule.Job {
	var failingSince time.Time
	return schedule.Job{
		Name: "check the repository from a replica", Every: replicaCheckInterval, While: a.isReplicaOfArchivingPrimary,
		On: func() any {
			_, revision := a.settings.Get()
			return revision
		},
		Sooner: func() time.Duration {
			if failingSince.IsZero() {
				return 0
			}
			return replicaRecheckInterval
		},
		Run: func(ctx context.Context) error {
			if a.primaryHasBacklog() {
				return nil // a failure would say nothing about this node, so the last result stays
			}
			v, _ := a.settings.Get()
			err := a.checkUsable(ctx, v)
			switch {
			case err == nil:
				failingSince = time.Time{}
			case failingSince.IsZero():
				failingSince = time.Now()
			}
			if time.Since(failingSince) < replicaReportDelay {
				err = nil
			}
			a.n.ProblemContext(ctx, api.CodeBackupReplica, err)
			return nil
		},
		Stop: func() {
			failingSince = time.Time{}
			a.n.Problem(api.CodeBackupReplica, nil)
		},
	}
}

func (a *Access) isReplicaOfArchivingPrimary() bool {
	v, _ := a.settings.Get()
	w := a.n.World()
	hasOtherPrimary := w.View.Leader != "" && w.View.Leader != a.n.Config.Name
	return v.IsOnWithExternalRepo() && !v.Paused && hasOtherPrimary && w.Backups != nil && !w.Backups.Away
}

// primaryHasBacklog reports whether the primary's own archiving has stood still.
func (a *Access) primaryHasBacklog() bool {
	archive := a.n.Peers.LastReport(a.n.World().View.Leader).Postgres.Archive
	return archive != nil && archive.Waiting > 0 && time.Since(archive.Since) > replicaRecheckInterval*2
}

// checkUsable writes nothing, because a replica's files in the archive would look like those of a second writer.
func (a *Access) checkUsable(ctx context.Context, v settings.Stored) error {
	ctx, cancel := context.WithTimeoutCause(ctx, replicaCheckTimeout, fmt.Errorf("the repository did not answer within %s",
		replicaCheckTimeout))
	defer cancel()
	_, err := a.Runner(a.n.Paths.BackupConf()).Fingerprint(ctx, External)
	if dir, isDir := a.Dir(); isDir && err == nil {
		archive := filepath.Join(dir, a.n.State.ClusterID, "archive", pgbackrest.Stanza)
		if a.Command(ctx, "/usr/bin/test", "-w", archive).Run() != nil {
			err = fmt.Errorf("the user postgres cannot write to %s: mount it read-write, with the same UID as on the primary", archive)
		}
	}
	if err != nil {
		return fmt.Errorf("as the primary, this node could not archive to %s: %w", v.Settings.Store, err)
	}
	return nil
}
