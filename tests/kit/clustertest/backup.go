package clustertest

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/base/host"
	"pgha/tests/kit/testbed"
)

// EnableBackups enables backups to a temporary directory.
func (c *Cluster) EnableBackups(t *testing.T) (disable func()) {
	t.Helper()
	c.MustRun(t, "n1", "backup", "on", "--yes", "--at", DistantBackupTime(), "file://"+RepositoryDir(t))
	c.AwaitRestorable(t, "n1")
	return func() { c.MustRun(t, "n1", "backup", "off", "--yes") }
}

// AwaitRestorable waits until the current time is a valid PITR target. A backup is usable from the next full second.
func (c *Cluster) AwaitRestorable(t *testing.T, host string) {
	t.Helper()
	c.AwaitStatus(t, host, "a time to go back to", func(s api.Status) bool {
		return s.Backups != nil && !s.Backups.From.IsZero() && time.Now().After(s.Backups.From)
	})
}

// DistantBackupTime returns a daily backup time that no test will reach. Like the default it is a full hour, so the minutes show
// any start delay.
func DistantBackupTime() string { return time.Now().Add(12*time.Hour).Format("15") + ":00" }

// RepositoryDir creates a backup directory that all lab hosts can access.
func RepositoryDir(t *testing.T) string {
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
		ctx, cancel := context.WithTimeout(context.Background(), Timeout)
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

// BackdateRepository makes all files in the repository one hour old, as if the hosts had been lost a while ago.
func BackdateRepository(t *testing.T, repoDir string) {
	t.Helper()
	at := time.Now().Add(-time.Hour)
	Must(t, filepath.Walk(repoDir, func(path string, _ os.FileInfo, err error) error {
		if err != nil {
			return err
		}
		return os.Chtimes(path, at, at)
	}))
}

// RecoveryKeyFile saves the cluster's recovery key in a file that all hosts of the lab can read.
func (c *Cluster) RecoveryKeyFile(t *testing.T, host string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "key")
	Must(t, os.WriteFile(path, []byte(c.MustRun(t, host, "backup", "key")), 0o600))
	return path
}

// RestoreTarget returns the primary's current time as an argument for --to.
func (c *Cluster) RestoreTarget(t *testing.T, host string) string {
	t.Helper()
	return c.Query(t, host, "SELECT clock_timestamp() AT TIME ZONE 'UTC'") + "+00"
}
