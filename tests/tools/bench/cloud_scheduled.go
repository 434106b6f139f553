package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"pgha/api"
	model "pgha/internal/model/cluster"
	"pgha/internal/ops/backup/settings"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
)

const (
	// scheduledMegabytes is small, because scheduled work gets only a part of the disk.
	scheduledMegabytes = 250
	// minTimeAlone precedes the backup. It gives the client's rate alone.
	minTimeAlone = 15 * time.Second
)

// The name of a figure of cloudScheduled consists of an activity and a unit.
const (
	activityNone, activityBackup, activityCheck = "alone", string(api.OpBackupNow), string(api.OpBackupCheck)
	unitCommits                                 = "_commits"
)

// scheduledRun counts the commits of one client during each activity of pgha's scheduler.
type scheduledRun struct {
	*workload
	pgha    *pghaSystem
	primary string
	figures figures
}

// measureScheduledWork uses local backups, which read and write the disks of both nodes.
func (h *harness) measureScheduledWork(ctx context.Context, system string) (figures, error) {
	c, err := h.cluster(ctx, system)
	if err != nil {
		return nil, err
	}
	r := &scheduledRun{pgha: c.system.(*pghaSystem), primary: dataHosts[0], figures: figures{}}
	if _, err := r.pgha.Pgha(ctx, r.primary, "backup", "on", "--yes"); err != nil {
		return nil, err
	}
	if err := c.fillPages(ctx, r.primary, scheduledMegabytes); err != nil {
		return nil, err
	}
	if _, err := c.backUp(ctx, r.primary, "--full"); err != nil { // as in a real cluster, the last backup has about the present size
		return nil, err
	}
	client, err := c.target(r.primary, readWritePort, c.hosts().Dial)
	if err != nil {
		return nil, err
	}
	due, err := r.scheduleFullBackup(ctx)
	if err := errors.Join(err, c.evictCaches()); err != nil {
		return nil, err
	}
	c.limitDisks(lab.SmallCloudDisk)
	client.Delay, client.Timeout = time.Nanosecond, time.Minute
	r.workload = c.newWorkload()
	r.add(r.primary+" session", client)
	defer r.stop()
	if err := r.awaitServed(ctx, true); err != nil {
		return nil, err
	}
	if err := r.observe(ctx, func(api.Status) (bool, error) { return r.hasBackupsSince(ctx, due) }); err != nil {
		return nil, fmt.Errorf("wait for the scheduled backups: %w", err)
	}
	logf("the backups have ended: %v", r.figures)
	if err := c.evictCaches(); err != nil {
		return nil, err
	}
	err = r.observe(ctx, func(s api.Status) (bool, error) {
		if s.Backups.Check != nil {
			return true, requireFullCheck(*s.Backups.Check)
		}
		return false, r.makeCheckDue(ctx, s)
	})
	if err != nil {
		return nil, fmt.Errorf("wait for the scheduled restore check: %w", err)
	}
	return r.figures, nil
}

// scheduleFullBackup moves the daily backup to the next possible minute.
func (r *scheduledRun) scheduleFullBackup(ctx context.Context) (due time.Time, err error) {
	s, err := r.pgha.WaitStatus(ctx, r.primary, "the time of the next backup", func(s api.Status) bool {
		return s.Backups != nil && !s.Backups.Next.IsZero()
	})
	if err != nil {
		return due, err
	}
	clusterDelay := time.Duration(s.Backups.Next.Local().Minute()) * time.Minute
	due = time.Now().Add(minTimeAlone + time.Minute).Truncate(time.Minute)
	_, err = r.pgha.Pgha(ctx, r.primary,
		"backup", "on", "--yes", "--full=sun,mon,tue,wed,thu,fri,sat", "--at", due.Add(-clusterDelay).Format("15:04"))
	return due, err
}

// hasBackupsSince reports whether each node has a new full backup.
func (r *scheduledRun) hasBackupsSince(ctx context.Context, since time.Time) (bool, error) {
	if r.figures[activityBackup+unitSeconds] == 0 { // a listing would disturb the time alone
		return false, nil
	}
	var list []api.Backup
	err := r.pgha.runJSON(ctx, r.primary, &list, "backup", "list", "--json")
	recent := slices.DeleteFunc(list, func(b api.Backup) bool { return !b.Full || b.Started.Before(since) })
	return len(recent) >= len(dataHosts), err
}

// makeCheckDue backdates the recovery window, because the first restore check follows the first backup by an hour. A scan of the
// repository undoes this.
func (r *scheduledRun) makeCheckDue(ctx context.Context, s api.Status) error {
	if time.Since(s.Backups.From) > time.Hour {
		return nil
	}
	s.Backups.From = time.Now().Add(-2 * time.Hour)
	value, err := json.Marshal(s.Backups)
	if err != nil {
		return err
	}
	etcd, err := clustertest.DialEtcd(r.pgha.Host(r.primary))
	if err != nil {
		return err
	}
	defer etcd.Close()
	_, err = etcd.Put(ctx, model.NewStore(nil, s.ClusterID).Prefix()+settings.KeyStatus, string(value))
	return err
}

// observe adds each second and its commits to the activity at its end, until isDone holds between two activities.
func (r *scheduledRun) observe(ctx context.Context, isDone func(api.Status) (bool, error)) error {
	for {
		start := r.history.Now()
		if err := sleep(ctx, time.Second); err != nil {
			return err
		}
		s, err := r.pgha.Status(ctx, r.primary)
		if err != nil {
			return err
		}
		if s.Leader != r.primary {
			return fmt.Errorf("%s is no longer the primary: %s", r.primary, s.Verdict)
		}
		activity := activityNone
		if len(s.Operations) > 0 {
			activity = s.Operations[0].Kind
		}
		// Writeback in the pauses between activities would lower the rate alone.
		if activity != activityNone || r.figures[activityBackup+unitSeconds] == 0 {
			r.figures[activity+unitCommits] += float64(len(r.acknowledgements(start)))
			r.figures[activity+unitSeconds] += (r.history.Now() - start).Seconds()
		}
		if activity != activityNone {
			continue
		}
		if done, err := isDone(s); done || err != nil {
			return err
		}
	}
}
