package api

import (
	"context"
	"net/http"
)

// PathBackupKey is the root-only endpoint for the recovery key.
const PathBackupKey = "/v1/backups/key"

// BackupKey is the recovery key, needed to rebuild a cluster from its backups alone.
type BackupKey struct {
	Key       string `json:"key"` // unlocks the repository and all its contents
	Cluster   string `json:"cluster"`
	ClusterID string `json:"cluster_id"`
	Store     string `json:"store"`
	// Problem explains why the key cannot currently recover everything; empty if it can.
	Problem string `json:"problem,omitempty"`
}

// BackupKey returns the recovery key and records in the cluster that it was shown.
func (l *Local) BackupKey(ctx context.Context) (BackupKey, error) {
	return fetch[BackupKey](ctx, l, http.MethodPost, PathBackupKey, nil)
}

// KeyToDo returns a reminder to save the recovery key elsewhere, until the current key has been shown.
func (b *Backups) KeyToDo() []string { return b.KeyConditions().Lines() }

// KeyConditions returns a note until the current recovery key has been shown.
func (b *Backups) KeyConditions() Conditions {
	if b == nil || !b.On || b.Store == "" || b.LastFull == nil || !b.KeyShown.IsZero() {
		return nil
	}
	c := CodeRecoveryKeyUnsaved.New("the recovery key has not been saved: without it, the backups are lost with the hosts", "pgha backup key")
	return Conditions{c.ShownAs("save the recovery key outside the cluster, or the backups are lost with the hosts: pgha backup key")}
}
