package backup

import (
	"pgha/internal/base/host"
	"pgha/internal/model/cluster"
	"pgha/internal/pg/pgbackrest"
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
	v, _ := m.settings.get()
	dir := localRepoDir(m.n)
	if v.Settings.Store != "" {
		store, err := pgbackrest.ParseStore(v.Settings.Store)
		if err != nil || store.Kind != pgbackrest.Directory {
			return ""
		}
		dir = store.Path
	}
	if !host.OnTemporaryDisk(dir) {
		return ""
	}
	return dir
}
