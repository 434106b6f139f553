//go:build full

// Package applications tests pgha with the features that typical databases and clients use: settings, privileges, locales,
// extensions, slots and drivers. Most tests share one cluster.
package applications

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
	os.Exit(clustertest.Main(m, &bin))
}

func TestClients(t *testing.T)             { onSharedCluster(t, testClients) }
func TestDurabilitySettings(t *testing.T)  { onSharedCluster(t, testDurabilitySettings) }
func TestLogicalReplication(t *testing.T)  { onSharedCluster(t, testLogicalReplication) }
func TestPooledClients(t *testing.T)       { onSharedCluster(t, testPooledClients) }
func TestApplicationsRecover(t *testing.T) { onSharedCluster(t, testApplicationsRecover) }
func TestBackupsOnLocalDisks(t *testing.T) { onSharedCluster(t, testBackupsOnLocalDisks) }
func TestLifeOfDatabase(t *testing.T)      { onSharedCluster(t, testLifeOfDatabase) }
func TestInvalidDatabase(t *testing.T)     { onSharedCluster(t, testInvalidDatabase) }

// onSharedCluster runs a test that must leave the shared cluster healthy.
func onSharedCluster(t *testing.T, test func(*testing.T, *clustertest.Cluster)) {
	t.Helper()
	c := clustertest.Shared(t, bin)
	test(t, c)
	c.AwaitHealthy(t)
}
