//go:build integration || full

package backup

import (
	"encoding/json"
	"testing"
	"time"

	"pgha/internal/base/fsx"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/pg/pgbackrest"
)

// TestRenew: a cluster that comes back opens its store with the key that it takes now, and asks
// for another recovery key to be kept.
func TestRenew(t *testing.T) {
	paths, sealing := config.Paths{Lib: t.TempDir()}, cluster.SealingKey{1}
	left := stored{On: true, Settings: Settings{Store: "s3://acme/pg?region=here"}, Secrets: Secrets{"open sesame", pgbackrest.Key{ID: "old", Secret: "x"}}, KeyShown: time.Now()}
	s, err := left.seal(sealing, "ID")
	must(t, err)
	value, err := json.Marshal(s)
	must(t, err)
	keys := cluster.ReaderOf(map[string][]byte{cluster.NewStore(nil, "ID").Prefix() + KeyStored: value}, "ID", &sealing)
	k := RecoveryKey{Store: "s3://other?region=here", ClusterID: "ID", Secrets: Secrets{left.Secrets.Passphrase, pgbackrest.Key{ID: "new", Secret: "y"}}}
	must(t, k.Renew(t.Context(), paths, keys, sealing, -1, true))
	must(t, fsx.ReadJSON(paths.BackupSettings(), &s))
	want := left
	want.Settings.Store, want.Secrets, want.KeyShown = k.Store, k.Secrets, time.Time{}
	if got, err := s.open(sealing, "ID"); err != nil || got != want {
		t.Errorf("the settings are %+v, %v", got, err)
	}
}
