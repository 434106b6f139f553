//go:build integration || full

package backup

import (
	"bytes"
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
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/testetcd"
)

// withEtcd gives a node an etcd of its own.
func withEtcd(t *testing.T, n *node.Node) {
	t.Helper()
	c, stop, err := testetcd.Start(t.TempDir())
	must(t, err)
	t.Cleanup(func() { must(t, stop()) })
	n.UseEtcd(c, cluster.NewStore(c, n.State.ClusterID).WithKey(n.Sealing))
}

// follow reads what the cluster knows, as each round of the daemon does.
func follow(t *testing.T, b *Backups) {
	t.Helper()
	store, err := b.n.Store()
	must(t, err)
	view, err := store.View(t.Context(), KeyStored, KeySeen)
	must(t, err)
	w := b.n.World()
	must(t, b.Read(t.Context(), view, &w))
	b.n.Remember(w)
}

// inEtcd makes the backups of a node that is alone with its etcd.
func inEtcd(t *testing.T, s config.State) (*node.Node, *Backups) {
	t.Helper()
	key, err := cluster.NewSealingKey()
	must(t, err)
	n := node.New(config.Paths{Lib: t.TempDir(), Run: t.TempDir()}, config.File{Name: "n1", Role: cluster.RoleData}, s, slog.New(slog.DiscardHandler), node.Host{OutOfService: func() *api.Status { return &api.Status{} }})
	n.Sealing = &key
	withEtcd(t, n)
	return n, New(n, Host{User: func() *syscall.Credential {
		return &syscall.Credential{Uid: uint32(os.Getuid()), Gid: uint32(os.Getgid())}
	}})
}

// A new cluster waits for its second node to begin with backups. An operator can end that, and
// so does another tool that archives, also when they are on.
func TestByItself(t *testing.T) {
	n, b := inEtcd(t, config.State{ClusterID: "ID", Backups: true})
	ctx := t.Context()
	look := func() *api.Backups {
		t.Helper()
		follow(t, b)
		return n.World().Backups
	}
	if look(); !b.awaited() {
		t.Error("right after init pgha backup off would change nothing")
	}
	w := n.World()
	w.Viewed = true
	n.Remember(w)
	b.beginByItself(ctx, nil, &past{})
	if seen := look(); seen == nil || !seen.Awaited || seen.On || !b.awaited() || b.yields() {
		t.Fatalf("at first: %+v", seen)
	}
	_, err := b.off(ctx, n, ops.NewRun("backup-off", "root@n1", n.Log, func(api.OperationLine) {}), node.None{})
	must(t, err)
	if seen := look(); seen.Awaited || b.awaited() {
		t.Errorf("after pgha backup off: %+v", seen)
	}

	_, rev := b.stored.get()
	must(t, b.put(ctx, stored{On: true, Default: true, Disks: [copies]string{"n1", "n2"}}, rev))
	if look(); b.ArchiveCommand(nil) == "" || b.yields() {
		t.Error("they do not begin")
	}
	w = n.World()
	w.Settings.Postgres = map[string]string{"archive_command": "cp %p /srv"}
	n.Remember(w)
	if b.ArchiveCommand(w.Settings.Postgres) != "" || !b.yields() {
		t.Error("another tool cannot archive")
	}
	v, rev := b.stored.get()
	b.giveWay(ctx, v, rev)
	if seen := look(); seen.On || b.yields() {
		t.Errorf("after another tool has begun: %+v", seen)
	}
	must(t, b.tell(ctx, api.Backups{On: true})) // by whoever began to look before
	if seen := look(); seen.On {
		t.Errorf("a late look switches them on again: %+v", seen)
	}
}

func TestEtcd(t *testing.T) {
	n, b := inEtcd(t, config.State{ClusterID: "ID"})
	ctx := t.Context()
	follow(t, b)
	if n.World().Backups != nil || b.ArchiveCommand(nil) != "" {
		t.Error("there are backups, and nobody has switched them on")
	}

	on := stored{On: true, Settings: Settings{Store: "file:///mnt/store"}, Secrets: Secrets{Passphrase: "the passphrase"}}
	must(t, b.put(ctx, on, 0))
	var refusal *cluster.Error
	if err := b.put(ctx, on, 0); !errors.As(err, &refusal) || refusal.Code != cluster.CodeConflict {
		t.Errorf("a second operator is told: %v", err)
	}
	c, err := n.Etcd()
	must(t, err)
	if in, err := c.Get(ctx, b.key(KeyStored)); err != nil || len(in.Kvs) != 1 || bytes.Contains(in.Kvs[0].Value, []byte("passphrase")) {
		t.Errorf("the secrets of the recovery key are not sealed in etcd: %v", err)
	}
	must(t, b.tell(ctx, api.Backups{On: true, Store: "file:///mnt/store"}))
	follow(t, b)
	if seen := n.World().Backups; seen == nil || !seen.On || b.ArchiveCommand(nil) != pgbackrest.PushCommand(n.Paths.BackupConf()) {
		t.Errorf("after they were switched on: %+v, %q", seen, b.ArchiveCommand(nil))
	}
	// Without a quorum a node that starts goes by its copy.
	again := New(n, Host{})
	must(t, again.Load())
	if again.ArchiveCommand(nil) != b.ArchiveCommand(nil) {
		t.Errorf("after a start archive_command is %q", again.ArchiveCommand(nil))
	}

	// A restore that has begun to overwrite the database reads them until it has ended.
	run, w := ops.NewRun("backup-off", "root@n1", n.Log, func(api.OperationLine) {}), n.World()
	w.Restoring = &api.Restoring{What: "the restore to latest", GoOn: `pgha restore --to "latest" --discard`}
	n.Remember(w)
	const why = `the restore to latest is under way, and needs the backups as they are: end it with pgha restore --to "latest" --discard first`
	_, err = b.planOff(ctx, n, node.None{})
	wants(t, "the plan of backup off", err, why)
	_, err = b.off(ctx, n, run, node.None{})
	wants(t, "backup off", err, why)
	_, err = b.on(ctx, n, run, api.BackupOnRequest{Store: "file:///mnt/other"})
	wants(t, "another store", err, why)
	w.Restoring.Serves = true
	_, err = b.off(ctx, n, run, node.None{})
	must(t, err)
	follow(t, b)
	must(t, b.Follow(ctx))
	if _, secrets, on := b.Settings(); on || secrets.Passphrase != "the passphrase" || b.ArchiveCommand(nil) != "" || n.World().Backups.On {
		t.Error("they are not off, or the passphrase of what is stored has gone")
	}
}

// TestRekey: while nobody serves, or a restore needs the store, it can be given another key, and
// nothing else changes.
func TestRekey(t *testing.T) {
	n, b := inEtcd(t, config.State{ClusterID: "ID"})
	v := stored{On: true, Settings: Settings{Store: "azure://acme/backups"}, Secrets: Secrets{Passphrase: "p", Key: pgbackrest.Key{Secret: "old"}}}
	must(t, b.put(t.Context(), v, 0))
	follow(t, b)
	w := n.World()
	w.Members = []cluster.Member{{Name: n.Config.Name, Role: cluster.RoleData}, {Name: "n2", Role: cluster.RoleData}, {Name: "w", Role: cluster.RoleWitness}}
	for _, tc := range []struct {
		restoring   *api.Restoring
		at, refusal string
	}{
		{restoring: &api.Restoring{What: "a restore"}}, {restoring: &api.Restoring{What: "a restore"}, at: "03:00", refusal: "a restore is under way"},
		{}, {at: "03:00", refusal: "there is no primary"},
	} {
		w.Restoring = tc.restoring
		n.Remember(w)
		o, err := b.begin(t.Context(), n, api.BackupOnRequest{Store: v.Settings.Store, Key: "new", At: tc.at})
		wants(t, fmt.Sprintf("%+v", tc), err, tc.refusal)
		if err == nil && (!o.rekeyed || o.primary.Name != n.Config.Name || len(o.others) != 1 || o.next.Secrets.Key.Secret != "new") {
			t.Errorf("%+v: it begins with %+v", tc, o)
		}
	}
}
