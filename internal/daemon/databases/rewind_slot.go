package databases

import (
	"path/filepath"
	"time"

	"pgha/internal/base/age"
	"pgha/internal/base/fsx"
	"pgha/internal/pg/patroni"
)

// ExplainStuckReplica replaces PostgreSQL's reason why this replica cannot follow if a rewind only lacks a connection.
// assets/launcher/pgha_walsender.py rewrites the file after each such attempt.
func (m *Manager) ExplainStuckReplica(reason string) string {
	if reason == "" {
		return ""
	}
	f, err := fsx.Open(filepath.Join(m.n.Paths.PostgresSocket(), "patroni-no-slot"))
	if err != nil {
		return reason
	}
	defer func() { _ = f.Close() }()
	if info, err := f.Stat(); err == nil && age.Within(info.ModTime(), time.Now(), time.Minute) {
		return patroni.NoSlotForRewind
	}
	return reason
}
