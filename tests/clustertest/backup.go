package clustertest

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/base/host"
	"pgha/internal/lab/testbed"
)

// BacksUp turns backups on, into a directory, until off is called.
func (r *Cluster) BacksUp(t *testing.T) (off func()) {
	t.Helper()
	r.Do(t, "n1", "backup", "on", "--yes", "--at", MuchLater(), "file://"+StoreDir(t))
	r.Restorable(t, "n1")
	return func() { r.Do(t, "n1", "backup", "off", "--yes") }
}

// Restorable waits until one can go back to the present. A backup counts from the next full second.
func (r *Cluster) Restorable(t *testing.T, host string) {
	t.Helper()
	r.Await(t, host, "a time to go back to", func(s api.Status) bool {
		return s.Backups != nil && !s.Backups.From.IsZero() && time.Now().After(s.Backups.From)
	})
}

// MuchLater is a time of the day for backups that no test is to meet. It is a full hour, as
// the time that is usual: by how much later they begin shows in the minutes.
func MuchLater() string { return time.Now().Add(12*time.Hour).Format("15") + ":00" }

// StoreDir makes a directory for backups, which all hosts of a lab reach.
func StoreDir(t *testing.T) string {
	t.Helper()
	uid, gid, _, err := host.LookupUser("postgres")
	if err != nil {
		t.Fatal(err)
	}
	dir, err := os.MkdirTemp("", "pghastore")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		// A cluster that still archives WAL may create a file during the removal.
		ctx, cancel := context.WithTimeout(context.Background(), Wait)
		defer cancel()
		if err := testbed.Until(ctx, "the removal of the repository", func() error { return os.RemoveAll(dir) }); err != nil {
			t.Error(err)
		}
	})
	if err := os.Chown(dir, int(uid), int(gid)); err != nil {
		t.Fatal(err)
	}
	return dir
}

// RecoveryKeyFile saves the cluster's recovery key in a file that all hosts of the lab can read.
func (r *Cluster) RecoveryKeyFile(t *testing.T, host string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "key")
	Must(t, os.WriteFile(path, []byte(r.Do(t, host, "backup", "key")), 0o600))
	return path
}

// RestoreTarget returns the primary's current time as an argument for --to.
func (r *Cluster) RestoreTarget(t *testing.T, host string) string {
	t.Helper()
	return r.Query(t, host, "SELECT clock_timestamp() AT TIME ZONE 'UTC'") + "+00"
}
