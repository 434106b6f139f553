package major

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/fsx"
	"pgha/internal/pg/collation"
)

// collationsFile returns the file in which a rehearsal records each database's ICU collation versions.
func collationsFile(dir string) string { return filepath.Join(workDir(dir), "orders.json") }

// saveCollationVersions records the versions that the new collation catalog will lack.
func (u *Upgrader) saveCollationVersions(ctx context.Context, p paths) error {
	all := map[string][]collation.ICUVersion{}
	err := u.eachDatabase(ctx, func(ctx context.Context, name string, conn *pgx.Conn) error {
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
	err := u.eachDatabase(ctx, func(ctx context.Context, name string, conn *pgx.Conn) error {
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
	self, err := u.n.Member(u.n.Config.Name)
	if err != nil {
		return err
	}
	err = u.eachDatabase(ctx, func(ctx context.Context, name string, conn *pgx.Conn) error {
		if err := collation.Prepare(ctx, conn); err != nil {
			return err
		}
		d, err := collation.Inspect(ctx, conn)
		if err != nil || len(d.Mismatches) == 0 {
			return err
		}
		dial := func(ctx context.Context) (*pgx.Conn, error) { return u.n.ConnectPostgres(ctx, self, name) }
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

// eachDatabase calls do for every local database that accepts connections.
func (u *Upgrader) eachDatabase(ctx context.Context, do func(context.Context, string, *pgx.Conn) error) error {
	conn, err := u.n.ConnectLocalPostgres(ctx)
	if err != nil {
		return fmt.Errorf("list databases: %w", err)
	}
	defer func() { _ = conn.Close(context.WithoutCancel(ctx)) }()
	rows, err := conn.Query(ctx, "SELECT datname FROM pg_database WHERE datallowconn ORDER BY 1")
	var names []string
	if err == nil {
		names, err = pgx.CollectRows(rows, pgx.RowTo[string])
	}
	if err != nil {
		return fmt.Errorf("list databases: %w", err)
	}
	self, err := u.n.Member(u.n.Config.Name)
	if err != nil {
		return err
	}
	for _, name := range names {
		conn, err := u.n.ConnectPostgres(ctx, self, name)
		if err != nil {
			return fmt.Errorf("connect to database %s: %w", name, err)
		}
		err = do(ctx, name, conn)
		_ = conn.Close(context.WithoutCancel(ctx))
		if err != nil {
			return fmt.Errorf("database %s: %w", name, err)
		}
	}
	return nil
}
