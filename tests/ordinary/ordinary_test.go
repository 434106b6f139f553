//go:build full

// Package ordinary tries what ordinary databases and their clients bring: settings,
// rights, locales, extensions, slots and drivers. Most tests share one cluster.
package ordinary

import (
	"os"
	"testing"

	"pgha/internal/lab"
	"pgha/tests/clustertest"
)

// bin is the program under test: PGHA_BIN, or one that is built here.
var bin string

func TestMain(m *testing.M) {
	lab.MaybeInit()
	os.Exit(clustertest.Main(m, &bin))
}

func TestClients(t *testing.T)             { onSharedCluster(t, clients) }
func TestDurabilitySettings(t *testing.T)  { onSharedCluster(t, promise) }
func TestLogicalReplication(t *testing.T)  { onSharedCluster(t, logical) }
func TestSuccessor(t *testing.T)           { onSharedCluster(t, successor) }
func TestPooledClients(t *testing.T)       { onSharedCluster(t, pooled) }
func TestBackupStores(t *testing.T)        { onSharedCluster(t, backups) }
func TestBackupsOnLocalDisks(t *testing.T) { onSharedCluster(t, disks) }

// onSharedCluster runs a test that must leave the shared cluster healthy.
func onSharedCluster(t *testing.T, test func(*testing.T, *clustertest.Cluster)) {
	t.Helper()
	c := clustertest.Shared(t, bin)
	test(t, c)
	c.AwaitHealthy(t)
}
