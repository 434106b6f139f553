package api

import (
	"context"
	"net/http"
)

// PathBackups is the endpoint that lists the backups in the repository.
const PathBackups = "/v1/backups"

// BackupList returns the existing backups, oldest first.
func (l *Local) BackupList(ctx context.Context) ([]Backup, error) {
	return fetch[[]Backup](ctx, l, http.MethodGet, PathBackups, nil)
}
