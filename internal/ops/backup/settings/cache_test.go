package settings

import (
	"encoding/json"
	"log/slog"
	"testing"

	"pgha/internal/base/fsx"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/pg/pgbackrest"
)

// A node that starts without a quorum archives as before, and WAL cannot be redirected without the data nodes' key.
func TestSettingsLoadWithoutQuorum(t *testing.T) {
	paths := config.Paths{Lib: t.TempDir()}
	key, err := cluster.NewSealingKey()
	if err != nil {
		t.Fatal(err)
	}
	start := func() *Cache {
		n := node.New(paths, config.File{Name: "n1", Role: cluster.RoleData},
			config.State{ClusterID: "ID"}, slog.New(slog.DiscardHandler), node.Deps{})
		n.EncryptionKey = &key
		b := NewCache(n)
		if err := b.Load(); err != nil {
			t.Fatal(err)
		}
		return b
	}
	b := start()
	if got := b.ArchiveCommand(nil); got != "" {
		t.Errorf("backups are off, and WAL goes to %s", got)
	}
	encrypt := func(key cluster.SealingKey, v Stored) Encrypted {
		plain, err := json.Marshal(v)
		if err != nil {
			t.Fatal(err)
		}
		data, err := cluster.Encrypt(key, "ID", KeySettings, plain)
		if err != nil {
			t.Fatal(err)
		}
		return Encrypted{data}
	}
	on := encrypt(key, Stored{On: true, Settings: Settings{Store: "file:///mnt/store"}, Secrets: Secrets{Passphrase: "p"}})
	if err := fsx.MakeDir(paths.Backup(), 0o700, fsx.KeepOwner, fsx.KeepOwner); err != nil {
		t.Fatal(err)
	}
	if err := fsx.WriteJSON(b.n.Paths.BackupSettings(), on, 0o600); err != nil {
		t.Fatal(err)
	}
	b = start()
	if got, want := b.ArchiveCommand(nil), pgbackrest.PushCommand(paths.BackupConf()); got != want {
		t.Errorf("archive_command is %q, want %q", got, want)
	}
	other, err := cluster.NewSealingKey()
	if err != nil {
		t.Fatal(err)
	}
	if err := b.cacheSettings(encrypt(other, Stored{On: true, Settings: Settings{Store: "file:///elsewhere"}}), 7); err == nil {
		t.Error("a stranger's settings are taken")
	}
	if v, _ := b.Get(); !v.On || v.Settings.Store != "file:///mnt/store" || v.Secrets.Passphrase != "p" {
		t.Errorf("the settings are %+v", v.Settings)
	}
	if err := b.cacheSettings(encrypt(key, Stored{On: true, Paused: true}), 8); err != nil || b.ArchiveCommand(nil) != "/bin/true" {
		t.Errorf("WAL is to be given up, and archive_command is %q, %v", b.ArchiveCommand(nil), err)
	}
}
