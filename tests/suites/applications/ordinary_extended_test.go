//go:build full && extended

package applications

import "testing"

func TestFailoverReadiness(t *testing.T)  { onSharedCluster(t, testFailoverReadiness) }
func TestBackupRepositories(t *testing.T) { onSharedCluster(t, testBackupRepositories) }
