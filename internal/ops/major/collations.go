package major

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/fsx"
	"pgha/internal/base/pgsession"
	"pgha/internal/pg/collation"
)

// collationsFile returns the file in which a rehearsal records each database's ICU collation versions.
func collationsFile(dir string) string { return filepath.Join(workDir(dir), "orders.json") }

// saveCollationVersions records the versions that the new collation catalog will lack.
func (u *Upgrader) saveCollationVersions(ctx context.Context, p paths) error {
	all := map[string][]collation.ICUVersion{}
	err := pgsession.ForEachDatabase(ctx, u.connectLocal, func(name string, conn *pgx.Conn) error {
		versions, err := collation.ReadICUVersions(ctx, conn)
		if len(versions) > 0 {
			all[name] = versions
		}
		return err
	})
	if err != nil {
		return err
	}
	return fsx.WriteJSON(collationsFile(p.newData), all, 0o600)
}

// restoreCollationVersions writes the saved versions to the catalog, so that PostgreSQL knows which indexes another ICU may sort
// differently. It runs only once, because reindexing updates the versions.
func (u *Upgrader) restoreCollationVersions(ctx context.Context, data string) error {
	file := collationsFile(data)
	var all map[string][]collation.ICUVersion
	if err := fsx.ReadJSON(file, &all); errors.Is(err, fs.ErrNotExist) || err == nil && len(all) == 0 {
		return nil
	} else if err != nil {
		return err
	}
	err := pgsession.ForEachDatabase(ctx, u.connectLocal, func(name string, conn *pgx.Conn) error {
		return collation.RestoreICUVersions(ctx, conn, all[name])
	})
	if err != nil {
		return err
	}
	clear(all)
	return fsx.WriteJSON(file, all, 0o600)
}

// reindexChangedCollations rebuilds the affected indexes. Indexes that fail are left to pgha collation, since PostgreSQL still
// records their mismatch.
func (u *Upgrader) reindexChangedCollations(ctx context.Context, data string) error {
	file := collationsFile(data)
	if !fileExists(file) {
		return nil
	}
	err := pgsession.ForEachDatabase(ctx, u.connectLocal, func(name string, conn *pgx.Conn) error {
		if err := collation.Prepare(ctx, conn); err != nil {
			return err
		}
		d, err := collation.Inspect(ctx, conn)
		if err != nil || len(d.Mismatches) == 0 {
			return err
		}
		dial := func(ctx context.Context) (*pgx.Conn, error) { return u.connectLocal(ctx, name) }
		faults, err := collation.Reindexer{
			Dial: dial, Skip: func(collation.Index) bool { return false }, OnDone: func(collation.Index) {},
			OnProgress: func(collation.Index, float64, string) {},
		}.Run(ctx, d)
		if err == nil {
			_, _, err = collation.Refresh(ctx, dial, d, true, faults)
		}
		return err
	})
	if err != nil {
		return err
	}
	if err := fsx.Remove(file); err != nil {
		return fmt.Errorf("record that the indexes were rebuilt: %w", err)
	}
	return nil
}

// connectLocal opens a session in a database of this node.
func (u *Upgrader) connectLocal(ctx context.Context, database string) (*pgx.Conn, error) {
	self, err := u.n.Member(u.n.Config.Name)
	if err != nil {
		return nil, err
	}
	return u.n.ConnectPostgres(ctx, self, database)
}
