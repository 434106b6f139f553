package config

import (
	"os"
	"path/filepath"

	"pgha/internal/model/cluster"
)

// DataPaths lists the directories that hold a node's data. Each may be a mount point or a link to another disk, and need not exist
// yet. dataDir is PostgreSQL's data directory, or empty before setup has chosen one.
func (p Paths) DataPaths(role cluster.NodeRole, dataDir string) []string {
	dirs := []string{p.Lib, p.Etcd()}
	switch {
	case role != cluster.RoleData:
		return dirs
	case dataDir == "":
		return append(dirs, filepath.Join(p.Lib, "postgres"))
	}
	dirs = append(dirs, dataDir, filepath.Join(dataDir, "pg_wal"))
	links, _ := os.ReadDir(filepath.Join(dataDir, "pg_tblspc")) // missing on a new node
	for _, link := range links {
		if dir, err := filepath.EvalSymlinks(filepath.Join(dataDir, "pg_tblspc", link.Name())); err == nil {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}
