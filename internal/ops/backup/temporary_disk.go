package backup

import (
	"pgha/internal/base/host"
	"pgha/internal/model/cluster"
)

// checkNotTemporary refuses a repository directory on Azure's temporary disk.
func checkNotTemporary(dir string) error {
	if host.OnTemporaryDisk(dir) {
		return cluster.Errorf(cluster.CodeBadRequest, "%s", host.TemporaryDiskError(dir))
	}
	return nil
}

// temporaryRepoDir returns the current repository's directory if that is on Azure's temporary disk, and otherwise "".
func (m *Manager) temporaryRepoDir() string {
	if dir, ok := m.repoDir(); ok && host.OnTemporaryDisk(dir) {
		return dir
	}
	return ""
}
