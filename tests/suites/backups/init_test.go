//go:build full && extended

package backups

import (
	"testing"

	"pgha/api"
	"pgha/tests/kit/clustertest"
)

// TestBackupsEnabledAtInit checks that init --backups starts backups automatically, and that a custom archive_command disables them.
func TestBackupsEnabledAtInit(t *testing.T) {
	c := clustertest.New(t, bin, "--backups")
	c.AwaitStatus(t, "n1", "backups by themselves",
		func(s api.Status) bool { return s.Backups != nil && s.Backups.On && s.Backups.LastFull != nil })
	c.AwaitHealthy(t)
	c.MustRun(t, "n1", "config", "set", "--yes", "postgresql.archive_command=test -f %p")
	c.AwaitStatus(t, "n1", "their end", func(s api.Status) bool { return !s.Backups.On })
	c.AwaitHealthy(t)
}
