//go:build integration || full

package backup

import (
	"bytes"
	"errors"
	"testing"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops"
	"pgha/internal/ops/backup/settings"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/backuptest"
	"pgha/tests/kit/errtest"
	"pgha/tests/kit/must"
)

// refresh reads the backup keys from etcd, as a reconcile pass does.
func refresh(t *testing.T, b *Manager) {
	t.Helper()
	backuptest.Refresh(t, b.n, b.settings, b.repos)
}

func newNodeWithEtcd(t *testing.T, state config.State) (*node.Node, *Manager) {
	t.Helper()
	n := backuptest.NewNodeWithEtcd(t, state)
	return n, New(n, Deps{User: backuptest.CurrentUser})
}

func TestSettingsInEtcd(t *testing.T) {
	n, b := newNodeWithEtcd(t, config.State{ClusterID: "ID"})
	ctx := t.Context()
	refresh(t, b)
	if n.World().Backups != nil || b.ArchiveCommand(nil) != "" {
		t.Error("there are backups, and nobody has switched them on")
	}

	on := settings.Stored{On: true, Settings: settings.Settings{Store: "file:///mnt/store"},
		Secrets: settings.Secrets{Passphrase: "the passphrase"}}
	must.Succeed(t, b.settings.Put(ctx, on, 0))
	var refusal *cluster.Error
	if err := b.settings.Put(ctx, on, 0); !errors.As(err, &refusal) || refusal.Code != cluster.CodeConflict {
		t.Errorf("a second operator is told: %v", err)
	}
	c, err := n.Etcd()
	must.Succeed(t, err)
	if in, err := c.Get(ctx, b.settings.EtcdKey(settings.KeySettings)); err != nil || len(in.Kvs) != 1 ||
		bytes.Contains(in.Kvs[0].Value, []byte("passphrase")) {
		t.Errorf("the secrets of the recovery key are not sealed in etcd: %v", err)
	}
	must.Succeed(t, b.settings.PublishStatus(ctx, api.Backups{On: true, Store: "file:///mnt/store"}))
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
	_, err = b.enabler.PlanDisable(ctx, n, node.None{})
	errtest.Check(t, "the plan of backup off", err, wantErr)
	_, err = b.enabler.Disable(ctx, n, run, node.None{})
	errtest.Check(t, "backup off", err, wantErr)
	_, err = b.enabler.Enable(ctx, n, run, api.BackupOnRequest{Store: "file:///mnt/other"})
	errtest.Check(t, "another store", err, wantErr)
	w.Restoring.Serves = true
	_, err = b.enabler.Disable(ctx, n, run, node.None{})
	must.Succeed(t, err)
	refresh(t, b)
	must.Succeed(t, b.Reconcile(ctx))
	if v, _ := b.settings.Get(); v.On || v.Secrets.Passphrase != "the passphrase" || b.ArchiveCommand(nil) != "" || n.World().Backups.On {
		t.Error("they are not off, or the passphrase of what is stored has gone")
	}
}
