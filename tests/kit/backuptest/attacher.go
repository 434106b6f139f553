package backuptest

import (
	"context"
	"io/fs"
	"strings"

	"pgha/internal/ops/backup/repository"
)

// Attacher holds attachments by name, and files of backups by LABEL/NAME. Reading a nil file fails.
type Attacher struct {
	repository.Engine
	Files map[string][]byte
}

// Attach stores a file.
func (a Attacher) Attach(_ context.Context, name string, data []byte) error {
	a.Files[name] = data
	return nil
}

// Attachments lists the files outside of backups.
func (a Attacher) Attachments(context.Context, int) (names []string, _ error) {
	for name := range a.Files {
		if !strings.Contains(name, "/") {
			names = append(names, name)
		}
	}
	return names, nil
}

// Attachment reads a file.
func (a Attacher) Attachment(_ context.Context, _ int, file string) ([]byte, error) {
	data, ok := a.Files[file]
	switch {
	case !ok:
		return nil, fs.ErrNotExist
	case data == nil:
		return nil, ErrNoAnswer
	}
	return data, nil
}

// BackupFile reads a file of a backup.
func (a Attacher) BackupFile(ctx context.Context, repo int, backup, name string) ([]byte, error) {
	return a.Attachment(ctx, repo, backup+"/"+name)
}
