package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"pgha/api"
	"pgha/internal/base/host"
	"pgha/internal/pg/patroni"
)

func (c *cluster) baseBackupDir() string { return filepath.Join(c.repoDir(), "basebackup") }
func (c *cluster) repoDir() string       { return filepath.Join(c.dir, "store") }

// ensureBackups turns on backups to a directory that all hosts share, unless they are on.
func (c *cluster) ensureBackups(ctx context.Context, primary string) error {
	uid, gid, _, err := host.LookupUser("postgres")
	if err != nil {
		return err
	}
	if err = os.Mkdir(c.repoDir(), 0o700); errors.Is(err, fs.ErrExist) {
		return nil
	}
	if err := errors.Join(err, os.Chown(c.repoDir(), int(uid), int(gid))); err != nil {
		return fmt.Errorf("create the repository: %w", err)
	}
	return c.enableBackups(ctx, primary, c.repoDir())
}

// backUp takes a backup with pgha and returns its size in the repository.
func (c *cluster) backUp(ctx context.Context, primary string, flags ...string) (int64, error) {
	var result api.BackupResult
	err := c.system.(*pghaSystem).runJSON(ctx, primary, &result, append([]string{"backup", "now", "--json"}, flags...)...)
	return result.Backup.Stored, err
}

func (c *cluster) baseBackup(ctx context.Context, primary string) error {
	servers, err := host.PostgresBinDirs()
	if err != nil || len(servers) == 0 {
		return errors.Join(errNoPostgres, err)
	}
	flags := []string{"--host=" + pghaSocketDir, fmt.Sprint("--port=", postgresPort), "--username=" + patroni.ReplicationUser,
		"--checkpoint=fast", "--pgdata=" + c.baseBackupDir()}
	_, err = c.hosts().Host(primary).RunAs(ctx, "postgres", filepath.Join(servers[0].BinDir, "pg_basebackup"), flags...)
	return err
}
