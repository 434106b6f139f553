//go:build integration || full

package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"syscall"
	"testing"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/integrity"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/must"
	"pgha/tests/kit/testetcd"
)

// withEtcd gives a node an etcd of its own.
func withEtcd(t *testing.T, n *node.Node) {
	t.Helper()
	c, stop, err := testetcd.Start(t.TempDir())
	must.Succeed(t, err)
	t.Cleanup(func() { must.Succeed(t, stop()) })
	n.SetEtcd(c, cluster.NewStore(c, n.State.ClusterID).WithKey(n.EncryptionKey))
}

// refresh reads the backup keys from etcd, as a reconcile pass does.
func refresh(t *testing.T, b *Manager) {
	t.Helper()
	store, err := b.n.Store()
	must.Succeed(t, err)
	view, err := store.View(t.Context(), KeySettings, KeyStatus, integrity.KeyEvidence)
	must.Succeed(t, err)
	w := b.n.World()
	must.Succeed(t, b.Refresh(t.Context(), view, &w))
	w.ViewFresh = true
	b.n.SetWorld(w)
}

func newNodeWithEtcd(t *testing.T, s config.State) (*node.Node, *Manager) {
	t.Helper()
	key, err := cluster.NewSealingKey()
	must.Succeed(t, err)
	n := node.New(config.Paths{Lib: t.TempDir(), Run: t.TempDir()}, config.File{Name: "n1", Role: cluster.RoleData}, s,
		slog.New(slog.DiscardHandler), node.Deps{Status: func(context.Context) api.Status { return api.Status{} }})
	n.EncryptionKey = &key
	withEtcd(t, n)
	return n, New(n, Deps{User: func() *syscall.Credential {
		return &syscall.Credential{Uid: uint32(os.Getuid()), Gid: uint32(os.Getgid())}
	}})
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
	if readStatus(); !b.isAutoEnablePending() {
		t.Error("right after init pgha backup off would change nothing")
	}
	w := n.World()
	w.ViewFresh = true
	n.SetWorld(w)
	b.autoEnable(ctx, nil, &autoEnableAttempts{})
	if status := readStatus(); status == nil || !status.Awaited || status.On || !b.isAutoEnablePending() || b.conflictsWithArchiver() {
		t.Fatalf("at first: %+v", status)
	}
	_, err := b.disable(ctx, n, ops.NewRun("backup-off", "root@n1", n.Log, func(api.OperationLine) {}), node.None{})
	must.Succeed(t, err)
	if status := readStatus(); status.Awaited || b.isAutoEnablePending() {
		t.Errorf("after pgha backup off: %+v", status)
	}

	_, rev := b.settings.get()
	must.Succeed(t, b.putSettings(ctx, storedSettings{On: true, Default: true, Disks: [localRepoCount]string{"n1", "n2"}}, rev))
	if readStatus(); b.ArchiveCommand(nil) == "" || b.conflictsWithArchiver() {
		t.Error("they do not begin")
	}
	w = n.World()
	w.Settings.Postgres = map[string]string{"archive_command": "cp %p /srv"}
	n.SetWorld(w)
	if b.ArchiveCommand(w.Settings.Postgres) != "" || !b.conflictsWithArchiver() {
		t.Error("another tool cannot archive")
	}
	v, rev := b.settings.get()
	b.disableDefaultBackups(ctx, v, rev)
	if status := readStatus(); status.On || b.conflictsWithArchiver() {
		t.Errorf("after another tool has begun: %+v", status)
	}
	must.Succeed(t, b.publishStatus(ctx, api.Backups{On: true})) // from a scan that started earlier
	if status := readStatus(); status.On {
		t.Errorf("a late look switches them on again: %+v", status)
	}
}

func TestSettingsInEtcd(t *testing.T) {
	n, b := newNodeWithEtcd(t, config.State{ClusterID: "ID"})
	ctx := t.Context()
	refresh(t, b)
	if n.World().Backups != nil || b.ArchiveCommand(nil) != "" {
		t.Error("there are backups, and nobody has switched them on")
	}

	on := storedSettings{On: true, Settings: Settings{Store: "file:///mnt/store"}, Secrets: Secrets{Passphrase: "the passphrase"}}
	must.Succeed(t, b.putSettings(ctx, on, 0))
	var refusal *cluster.Error
	if err := b.putSettings(ctx, on, 0); !errors.As(err, &refusal) || refusal.Code != cluster.CodeConflict {
		t.Errorf("a second operator is told: %v", err)
	}
	c, err := n.Etcd()
	must.Succeed(t, err)
	if in, err := c.Get(ctx, b.etcdKey(KeySettings)); err != nil || len(in.Kvs) != 1 ||
		bytes.Contains(in.Kvs[0].Value, []byte("passphrase")) {
		t.Errorf("the secrets of the recovery key are not sealed in etcd: %v", err)
	}
	must.Succeed(t, b.publishStatus(ctx, api.Backups{On: true, Store: "file:///mnt/store"}))
	refresh(t, b)
	if status := n.World().Backups; status == nil || !status.On || b.ArchiveCommand(nil) != pgbackrest.PushCommand(n.Paths.BackupConf()) {
		t.Errorf("after they were switched on: %+v, %q", status, b.ArchiveCommand(nil))
	}
	// A node that starts without a quorum uses its copy on disk.
	restarted := New(n, Deps{})
	must.Succeed(t, restarted.Load())
	if restarted.ArchiveCommand(nil) != b.ArchiveCommand(nil) {
		t.Errorf("after a start archive_command is %q", restarted.ArchiveCommand(nil))
	}

	// A restore that is overwriting the database needs the backups until it finishes.
	run, w := ops.NewRun("backup-off", "root@n1", n.Log, func(api.OperationLine) {}), n.World()
	w.Restoring = &api.Restoring{What: "the restore to latest", GoOn: `pgha restore --to "latest" --discard`}
	n.SetWorld(w)
	const wantErr = `the restore to latest has not finished and needs the current backup settings: finish it with pgha restore --to "latest" --discard first`
	_, err = b.planDisable(ctx, n, node.None{})
	checkError(t, "the plan of backup off", err, wantErr)
	_, err = b.disable(ctx, n, run, node.None{})
	checkError(t, "backup off", err, wantErr)
	_, err = b.enable(ctx, n, run, api.BackupOnRequest{Store: "file:///mnt/other"})
	checkError(t, "another store", err, wantErr)
	w.Restoring.Serves = true
	_, err = b.disable(ctx, n, run, node.None{})
	must.Succeed(t, err)
	refresh(t, b)
	must.Succeed(t, b.Reconcile(ctx))
	if _, secrets, on := b.Settings(); on || secrets.Passphrase != "the passphrase" || b.ArchiveCommand(nil) != "" || n.World().Backups.On {
		t.Error("they are not off, or the passphrase of what is stored has gone")
	}
}

// Without a primary or during a restore, only the access key may change.
func TestKeyChangeWithoutPrimary(t *testing.T) {
	n, b := newNodeWithEtcd(t, config.State{ClusterID: "ID"})
	v := storedSettings{On: true, Settings: Settings{Store: "azure://acme/backups"},
		Secrets: Secrets{Passphrase: "p", Key: pgbackrest.Key{Secret: "old"}}}
	must.Succeed(t, b.putSettings(t.Context(), v, 0))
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
		o, err := b.preflightEnable(t.Context(), n, api.BackupOnRequest{Store: v.Settings.Store, Key: "new", At: tc.at})
		checkError(t, fmt.Sprintf("%+v", tc), err, tc.refusal)
		if err == nil && (!o.keyOnly || o.primary.Name != n.Config.Name || len(o.others) != 1 || o.next.Secrets.Key.Secret != "new") {
			t.Errorf("%+v: it begins with %+v", tc, o)
		}
	}
}
