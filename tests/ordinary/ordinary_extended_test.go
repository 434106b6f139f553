//go:build full && extended

package ordinary

import "testing"

func TestFailoverReadiness(t *testing.T)  { onSharedCluster(t, testFailoverReadiness) }
func TestBackupRepositories(t *testing.T) { onSharedCluster(t, testBackupRepositories) }
