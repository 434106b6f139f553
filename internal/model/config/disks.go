package config

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"pgha/internal/base/diskcheck"
)

// DiskDirs returns a path on each file system that the node writes to. dataDir may be empty. Unlike [Paths.DataPaths], it includes
// a tablespace that cannot be read.
func (p Paths) DiskDirs(dataDir string) []string {
	dirs := []string{p.Lib, p.Etcd(), p.Log}
	if dataDir == "" {
		return dirs
	}
	dirs = append(dirs, dataDir, filepath.Join(dataDir, "pg_wal"))
	links, _ := os.ReadDir(filepath.Join(dataDir, "pg_tblspc")) // missing on a new node, unreadable on a failed disk
	for _, link := range links {
		dirs = append(dirs, filepath.Join(dataDir, "pg_tblspc", link.Name()))
	}
	return dirs
}

// diskCheckTimeout bounds the wait for a disk that hangs.
const diskCheckTimeout = 2 * time.Second

// DescribeFailedDisks is [diskcheck.Describe] for a node whose daemon does not answer.
func DescribeFailedDisks(ctx context.Context, p Paths) string {
	ctx, cancel := context.WithTimeout(ctx, diskCheckTimeout)
	defer cancel()
	return diskcheck.Describe(ctx, func() []string {
		if _, err := LoadState(p); errors.Is(err, ErrNoNode) {
			return nil
		}
		file, _ := Load(p.Config()) // it may be on the failed disk
		return p.DiskDirs(file.Postgres.DataDir)
	})
}
