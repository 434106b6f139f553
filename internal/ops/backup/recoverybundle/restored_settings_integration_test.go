//go:build integration || full

package recoverybundle

import (
	"encoding/json"
	"testing"
	"time"

	"pgha/internal/base/fsx"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/ops/backup/settings"
	"pgha/internal/pg/pgbackrest"
	"pgha/tests/kit/must"
)

// A restored cluster uses the new access key and asks the operator to save a new recovery key.
func TestWriteRestoredSettings(t *testing.T) {
	paths, sealing := config.Paths{Lib: t.TempDir()}, cluster.SealingKey{1}
	previous := settings.Stored{On: true, Settings: settings.Settings{Store: "s3://acme/pg?region=here"},
		Secrets: settings.Secrets{Passphrase: "open sesame", Key: pgbackrest.Key{ID: "old", Secret: "x"}}, KeyShown: time.Now()}
	s, err := previous.Encrypt(sealing, "ID")
	must.Succeed(t, err)
	value, err := json.Marshal(s)
	must.Succeed(t, err)
	keys := cluster.NewSnapshotReader(map[string][]byte{cluster.NewStore(nil, "ID").Prefix() + settings.KeySettings: value}, "ID", &sealing)
	k := RecoveryKey{Store: "s3://other?region=here", ClusterID: "ID",
		Secrets: settings.Secrets{Passphrase: previous.Secrets.Passphrase, Key: pgbackrest.Key{ID: "new", Secret: "y"}}}
	must.Succeed(t, k.WriteRestoredSettings(t.Context(), paths, keys, sealing, -1, true))
	must.Succeed(t, fsx.ReadJSON(paths.BackupSettings(), &s))
	want := previous
	want.Settings.Store, want.Secrets, want.KeyShown = k.Store, k.Secrets, time.Time{}
	if got, err := s.Decrypt(sealing, "ID"); err != nil || got != want {
		t.Errorf("the settings are %+v, %v", got, err)
	}
}
