//go:build full

package operations

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/wait"
)

func TestLogLimit(t *testing.T) {
	c := clustertest.Shared(t, bin)
	dir := c.Host(c.AwaitHealthy(t).Leader).Path("/var/log/pgha/postgres")
	today := func() string { return filepath.Join(dir, time.Now().UTC().Format("postgresql-Mon.log")) }
	const huge = 11 << 30 // sparse, and above the default limit of any disk
	if err := os.Truncate(today(), huge); err != nil {
		t.Fatal(err)
	}
	wait.Until(t, "a new log file in place of the huge one", func() bool {
		info, err := os.Stat(today())
		rotated, globErr := filepath.Glob(filepath.Join(dir, "postgresql-*-*.log"))
		return errors.Join(err, globErr) == nil && info.Size() < huge && len(rotated) == 0
	})
	c.AwaitHealthy(t)
}
