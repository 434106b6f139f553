package repository

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"pgha/internal/base/schedule"
	"pgha/internal/pg/pgbackrest"
)

// SideFilesJob deletes the SSH keys and CA certificates that no configuration file names any more.
func (a *Access) SideFilesJob() schedule.Job {
	return schedule.Job{Name: "delete unused keys of repositories", Every: time.Minute, Run: a.removeUnusedSideFiles}
}

func (a *Access) removeUnusedSideFiles(context.Context) error {
	a.sideFilesMu.Lock()
	defer a.sideFilesMu.Unlock()
	sideFiles, err := filepath.Glob(filepath.Join(a.n.Paths.Backup(), pgbackrest.SideFilePrefix+"*"))
	if len(sideFiles) == 0 {
		return err
	}
	configs, _ := filepath.Glob(a.n.Paths.BackupConf() + "*") // the pattern is as valid as the first
	var all []byte
	for _, config := range configs {
		text, err := os.ReadFile(config)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		all = append(all, text...)
	}
	for _, file := range sideFiles {
		if !bytes.Contains(all, []byte(file)) {
			err = errors.Join(err, os.Remove(file))
		}
	}
	return err
}
