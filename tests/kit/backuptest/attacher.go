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

func (f Attacher) Attach(_ context.Context, name string, data []byte) error {
	f.Files[name] = data
	return nil
}

func (f Attacher) Attachments(context.Context, int) (names []string, _ error) {
	for name := range f.Files {
		if !strings.Contains(name, "/") {
			names = append(names, name)
		}
	}
	return names, nil
}

func (f Attacher) Attachment(_ context.Context, _ int, file string) ([]byte, error) {
	data, ok := f.Files[file]
	switch {
	case !ok:
		return nil, fs.ErrNotExist
	case data == nil:
		return nil, ErrNoAnswer
	}
	return data, nil
}

func (f Attacher) BackupFile(ctx context.Context, repo int, backup, name string) ([]byte, error) {
	return f.Attachment(ctx, repo, backup+"/"+name)
}
