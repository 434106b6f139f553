// Package diskspace warns of a data node's filling disks, and cancels the queries and the scratch copies that are about to fill one.
// These are the mildest responses. Packages backup and gatekeeper have the others: deletions and a switchover.
package diskspace

import (
	"path/filepath"
	"slices"

	"pgha/internal/base/diskuse"
	"pgha/internal/node"
)

// watchedDirs returns one directory of each file system that the node cannot run without.
func watchedDirs(n *node.Node) (dirs []string) {
	data := n.Config.Postgres.DataDir
	for _, dir := range []string{n.Paths.Lib, data, filepath.Join(data, "pg_wal")} {
		exists := diskuse.SameDisk(dir, dir)
		if exists && !slices.ContainsFunc(dirs, func(other string) bool { return diskuse.SameDisk(dir, other) }) {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}
