package api

import (
	"context"
	"net/http"
)

// PathBackupKey is where root asks for the recovery key.
const PathBackupKey = "/v1/backups/key"

// BackupKey is what brings a cluster back of which nothing is left but its backups.
type BackupKey struct {
	Key       string `json:"key"` // opens the store, and all that is in it
	Cluster   string `json:"cluster"`
	ClusterID string `json:"cluster_id"`
	Store     string `json:"store"`
	// Problem is why the key would not bring everything back now; "": it would.
	Problem string `json:"problem,omitempty"`
}

// BackupKey asks for the recovery key, and has the cluster remember that it was shown.
func (l *Local) BackupKey(ctx context.Context) (BackupKey, error) {
	var k BackupKey
	return k, l.Call(ctx, http.MethodPost, PathBackupKey, nil, &k)
}

// KeyToDo asks for the recovery key to be kept elsewhere, for as long as nobody has seen
// the present one.
func (b *Backups) KeyToDo() []string { return b.KeyConditions().Lines() }

// KeyConditions returns a note until the current recovery key has been shown.
func (b *Backups) KeyConditions() Conditions {
	if b == nil || !b.On || b.Store == "" || b.LastFull == nil || !b.KeyShown.IsZero() {
		return nil
	}
	c := CodeRecoveryKeyUnsaved.New("nobody has seen the recovery key of the backups: they are lost with the hosts", "pgha backup key")
	return Conditions{c.ShownAs("keep the recovery key away from these hosts, as without it the backups are lost with them: pgha backup key")}
}
