//go:build full

// Package backups tests backups and restores on real clusters under continuous write load. The tests run sequentially on a shared cluster.
package backups

import (
	"os"
	"testing"

	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
)

// bin is the binary under test: PGHA_BIN, or one built by TestMain.
var bin string

func TestMain(m *testing.M) {
	lab.MaybeInit()
	clustertest.UseRealDisks()
	clustertest.UseOwnClocks()
	os.Exit(clustertest.Main(m, &bin))
}
