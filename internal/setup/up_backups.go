package setup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
)

const backupRetryInterval = 5 * time.Second

// backupsDiffer reports whether this node has to enable the file's backups. Only data nodes do.
func (u *upRun) backupsDiffer(current *api.Backups) bool {
	want := u.hosts.File.Backups
	if want.Repository == "" || u.hosts.Self.Role != cluster.RoleData {
		return false
	}
	return current == nil || !current.On || current.Store != want.Repository || current.LastFull == nil
}

func (u *upRun) describeBackups() string {
	return fmt.Sprintf("Backups are turned on in %s, and a full backup is taken.", u.hosts.File.Backups.Repository)
}

// applyBackups enables the file's backups, and reminds the operator of an unsaved recovery key.
func (u *upRun) applyBackups(ctx context.Context, r *Result) error {
	if !u.backupsDiffer(r.Status.Backups) {
		for _, line := range r.Status.Backups.KeyConditions().Lines() {
			u.Progress("%s", line)
		}
		return nil
	}
	want := u.hosts.File.Backups
	isOtherDataNode := func(n config.PlannedNode) bool { return n.Role == cluster.RoleData && n != u.hosts.Self }
	if u.created && slices.ContainsFunc(u.hosts.File.Nodes, isOtherDataNode) { // so that the repository is tested from both
		u.Progress("the next data node turns on the backups in %s: then save the recovery key with pgha backup key", want.Repository)
		return nil
	}
	err := u.Confirm(u.describeBackups() + " Continue?")
	if err == nil {
		err = u.enableBackups(ctx, backupRetryInterval)
	}
	if err != nil {
		return fmt.Errorf("this host is node %s of cluster %s, but the backups in %s were not set up (run pgha up again): %w",
			r.Node, r.Cluster, u.Path, err)
	}
	r.Changed = true
	u.Progress("backups are on in %s", want.Repository)
	u.Progress("save the recovery key outside the cluster, or the backups are lost with the hosts: pgha backup key")
	return nil
}

// enableBackups retries for the duration of --wait: a new role assignment takes minutes to work, a mount may be late, and another
// operation may hold the cluster lock.
func (u *upRun) enableBackups(ctx context.Context, interval time.Duration) error {
	want := u.hosts.File.Backups
	req := api.BackupOnRequest{Store: want.Repository, Identity: want.Identity, ClientID: want.ClientID}
	for deadline := time.Now().Add(u.Wait); ; interval = min(2*interval, time.Minute) {
		err := u.EnableBackups(ctx, req)
		if err == nil || errors.Is(err, &cluster.Error{Code: cluster.CodeBadRequest}) || ctx.Err() != nil {
			return err
		}
		if !time.Now().Before(deadline) {
			return cluster.Errorf(cluster.CodeUnreachable, "waited for %s: %v", u.Wait, err)
		}
		u.Progress("waiting: %v", err)
		if !poll.Sleep(ctx, min(interval, time.Until(deadline))) {
			return err
		}
	}
}
