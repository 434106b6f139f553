//go:build integration || full

package enable

import (
	"fmt"
	"testing"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/ops/backup/settings"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/backuptest"
	"pgha/tests/kit/errtest"
	"pgha/tests/kit/must"
)

// refresh reads the backup keys from etcd, as a reconcile pass does.
func refresh(t *testing.T, b *Enabler) {
	t.Helper()
	backuptest.Refresh(t, b.n, b.settings, b.repos)
}

// newNodeWithEtcd returns an Enabler that can change the settings, but cannot create a repository or take a backup.
func newNodeWithEtcd(t *testing.T, state config.State) (*node.Node, *Enabler) {
	t.Helper()
	n := backuptest.NewNodeWithEtcd(t, state)
	cache := settings.NewCache(n)
	return n, New(n, cache, repository.New(n, cache, repository.Deps{User: backuptest.CurrentUser}), nil, nil, nil)
}

// Default backups wait for the second node. An operator can cancel them, and another archiver disables them even after they have started.
func TestDefaultBackupsCanBeOverridden(t *testing.T) {
	n, b := newNodeWithEtcd(t, config.State{ClusterID: "ID", Backups: true})
	ctx := t.Context()
	readStatus := func() *api.Backups {
		t.Helper()
		refresh(t, b)
		return n.World().Backups
	}
	if readStatus(); !b.settings.IsAutoEnablePending() {
		t.Error("right after init pgha backup off would change nothing")
	}
	w := n.World()
	w.ViewFresh = true
	n.SetWorld(w)
	b.autoEnable(ctx, nil, &autoEnableAttempts{})
	status := readStatus()
	isAwaited := status != nil && status.Awaited && !status.On
	if !isAwaited || !b.settings.IsAutoEnablePending() || b.settings.ConflictsWithArchiver() {
		t.Fatalf("at first: %+v", status)
	}
	_, err := b.Disable(ctx, n, ops.NewRun("backup-off", "root@n1", n.Log, func(api.OperationLine) {}), node.None{})
	must.Succeed(t, err)
	if status := readStatus(); status.Awaited || b.settings.IsAutoEnablePending() {
		t.Errorf("after pgha backup off: %+v", status)
	}

	_, rev := b.settings.Get()
	must.Succeed(t, b.settings.Put(ctx, settings.Stored{On: true, Default: true, Disks: [settings.LocalRepoCount]string{"n1", "n2"}}, rev))
	if readStatus(); b.settings.ArchiveCommand(nil) == "" || b.settings.ConflictsWithArchiver() {
		t.Error("they do not begin")
	}
	w = n.World()
	w.Settings.Postgres = map[string]string{"archive_command": "cp %p /srv"}
	n.SetWorld(w)
	if b.settings.ArchiveCommand(w.Settings.Postgres) != "" || !b.settings.ConflictsWithArchiver() {
		t.Error("another tool cannot archive")
	}
	v, rev := b.settings.Get()
	b.settings.DisableDefaultBackups(ctx, v, rev)
	if status := readStatus(); status.On || b.settings.ConflictsWithArchiver() {
		t.Errorf("after another tool has begun: %+v", status)
	}
	must.Succeed(t, b.settings.PublishStatus(ctx, api.Backups{On: true})) // from a scan that started earlier
	if status := readStatus(); status.On {
		t.Errorf("a late look switches them on again: %+v", status)
	}
}

// Without a primary or during a restore, only the access key may change.
func TestKeyChangeWithoutPrimary(t *testing.T) {
	n, b := newNodeWithEtcd(t, config.State{ClusterID: "ID"})
	v := settings.Stored{On: true, Settings: settings.Settings{Store: "azure://acme/backups"},
		Secrets: settings.Secrets{Passphrase: "p", Key: pgbackrest.Key{Secret: "old"}}}
	must.Succeed(t, b.settings.Put(t.Context(), v, 0))
	refresh(t, b)
	w := n.World()
	w.Members = []cluster.Member{{Name: n.Config.Name, Role: cluster.RoleData},
		{Name: "n2", Role: cluster.RoleData}, {Name: "w", Role: cluster.RoleWitness}}
	for _, tc := range []struct {
		restoring   *api.Restoring
		at, refusal string
	}{
		{restoring: &api.Restoring{What: "a restore"}},
		{restoring: &api.Restoring{What: "a restore"}, at: "03:00", refusal: "a restore has not finished"},
		{}, {at: "03:00", refusal: "there is no primary"},
	} {
		w.Restoring = tc.restoring
		n.SetWorld(w)
		o, err := b.preflight(t.Context(), n, api.BackupOnRequest{Store: v.Settings.Store, Key: "new", At: tc.at})
		errtest.Check(t, fmt.Sprintf("%+v", tc), err, tc.refusal)
		if err == nil && (!o.keyOnly || o.primary.Name != n.Config.Name || len(o.others) != 1 || o.next.Secrets.Key.Secret != "new") {
			t.Errorf("%+v: it begins with %+v", tc, o)
		}
	}
}

// An operator's pgha backup on can overlap the start of the default backups, but must not overwrite another operator's change.
func TestChangeAfterConcurrentChange(t *testing.T) {
	n, b := newNodeWithEtcd(t, config.State{ClusterID: "ID"})
	requested := settings.Stored{On: true, Settings: settings.Settings{Store: "file:///srv/store"}}
	compute := func() (c change, err error) {
		c.before, c.rev, err = b.settings.Fetch(t.Context())
		c.next = requested
		return c, err
	}
	for _, tc := range []struct {
		concurrent settings.Stored
		refusal    string
		wantStore  string
	}{
		{settings.Stored{On: true, Default: true, Disks: [settings.LocalRepoCount]string{n.Config.Name, "n2"}}, "", "file:///srv/store"},
		{settings.Stored{On: true, Settings: settings.Settings{Store: "file:///srv/other"}}, "changed concurrently", "file:///srv/other"},
		{settings.Stored{}, "changed concurrently", ""},
	} {
		outdated, err := compute()
		must.Succeed(t, err)
		must.Succeed(t, b.settings.Put(t.Context(), tc.concurrent, outdated.rev))
		_, err = b.store(t.Context(), outdated, compute)
		errtest.Check(t, fmt.Sprintf("%+v", tc.concurrent), err, tc.refusal)
		stored, _, err := b.settings.Fetch(t.Context())
		if err != nil || stored.Settings.Store != tc.wantStore {
			t.Errorf("after %+v the repository is %q (%v), want %q", tc.concurrent, stored.Settings.Store, err, tc.wantStore)
		}
	}
}
