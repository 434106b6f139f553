package inventory

import (
	"context"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"pgha/internal/ops/backup/dates"
	"pgha/internal/ops/backup/repository"
	"pgha/internal/pg/pgbackrest"
)

// A restore cannot replay CREATE TABLESPACE, which would write into the running server's directory.
// So no time between that statement and the end of the next backup is restorable.

// maxTablespaceScan limits the backups whose manifests are read.
const maxTablespaceScan = 100

// tablespaceLister is implemented by [pgbackrest.Runner].
type tablespaceLister interface {
	Tablespaces(ctx context.Context, repo int, label string) ([]pgbackrest.Tablespace, error)
}

// tablespaceLog remembers the tablespaces that this daemon has seen, including dropped ones.
type tablespaceLog struct {
	mu       sync.Mutex
	created  map[string]time.Time // by OID
	inBackup sync.Map             // caches the OIDs by repository and label
}

// scan adds the tablespaces of a data directory and returns all creation times.
func (l *tablespaceLog) scan(dataDir string) map[string]time.Time {
	entries, _ := os.ReadDir(filepath.Join(dataDir, "pg_tblspc")) // missing while the data is replaced
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.created == nil {
		l.created = map[string]time.Time{}
	}
	for _, e := range entries {
		isNew := e.Type() == fs.ModeSymlink && l.created[e.Name()].IsZero()
		if link, err := e.Info(); err == nil && isNew {
			l.created[e.Name()] = link.ModTime()
		}
	}
	for oid, at := range l.created {
		if now := time.Now().Round(0); dates.IsFuture(at, now) {
			l.created[oid] = now
		}
	}
	return maps.Clone(l.created)
}

// backupTablespaces is a backup with the OIDs of its tablespaces.
type backupTablespaces struct {
	start, stop time.Time
	oids        []string
}

// read returns the tablespaces of the newest backups, oldest first. After an error it returns the part that it has read.
func (l *tablespaceLog) read(ctx context.Context, from tablespaceLister, backups []pgbackrest.Backup) (out []backupTablespaces, _ error) {
	for _, b := range slices.Backward(backups[max(0, len(backups)-maxTablespaceScan):]) {
		key := fmt.Sprintf("%d/%s", b.Repo, b.Label)
		value, _ := l.inBackup.Load(key)
		oids, cached := value.([]string)
		if !cached {
			spaces, err := from.Tablespaces(ctx, b.Repo, b.Label)
			if err != nil {
				return out, err
			}
			for _, s := range spaces {
				oids = append(oids, s.OID)
			}
			l.inBackup.Store(key, oids)
		}
		out = slices.Insert(out, 0, backupTablespaces{start: b.Start, stop: b.Stop, oids: oids})
	}
	return out, nil
}

// tablespaceLimits applies decideTablespaceLimits to the backups of one repository.
func (inv *Inventory) tablespaceLimits(
	ctx context.Context, engine repository.Engine, backups []pgbackrest.Backup,
) (from, pending time.Time) {
	dataDir := inv.n.Config.Postgres.DataDir
	created := inv.tablespaces.scan(dataDir)
	lister, ok := engine.(tablespaceLister)
	dir, err := os.Stat(filepath.Join(dataDir, "pg_tblspc"))
	if !ok || err != nil || len(backups) == 0 {
		return from, pending
	}
	if dir.ModTime().Before(backups[0].Start) {
		return from, pending // the usual case: no tablespace was created or dropped since the oldest backup
	}
	known, err := inv.tablespaces.read(ctx, lister, backups)
	if err != nil && ctx.Err() == nil {
		inv.n.Log.Warn("cannot list the tablespaces of a backup", "err", err)
	}
	return decideTablespaceLimits(known, created)
}

// decideTablespaceLimits returns the first restorable time after the last CREATE TABLESPACE that a backup followed,
// and the time of the first CREATE TABLESPACE that no backup has followed yet. Either is zero if there is none.
func decideTablespaceLimits(backups []backupTablespaces, created map[string]time.Time) (from, pending time.Time) {
	for i, b := range backups {
		lacks := func(oid string) bool { return !slices.Contains(b.oids, oid) }
		pending = time.Time{}
		for oid, at := range created {
			if lacks(oid) && !b.start.After(at) {
				pending = dates.Earliest(pending, at)
			}
		}
		if i+1 == len(backups) {
			break
		}
		next := backups[i+1]
		nextHasNewTablespace := slices.ContainsFunc(next.oids, lacks)
		nextFollowsCreation := !pending.IsZero() && next.start.After(pending) // the tablespace may have been dropped again
		if nextHasNewTablespace || nextFollowsCreation {
			from = next.stop.Add(time.Second)
		}
	}
	return from, pending
}

// CountTablespaces returns how many tablespaces this daemon has seen, including dropped ones. It grows with each CREATE TABLESPACE.
func (inv *Inventory) CountTablespaces() int {
	return len(inv.tablespaces.scan(inv.n.Config.Postgres.DataDir))
}
