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

// ordersFile is where a rehearsal notes by which ICU text is sorted, by database.
func ordersFile(dir string) string { return filepath.Join(workDir(dir), "orders.json") }

// noteOrders notes what PostgreSQL's new list of collations will have forgotten.
func (m *Majors) noteOrders(ctx context.Context, p paths) error {
	all := map[string][]collation.Recorded{}
	err := m.eachDatabase(ctx, func(ctx context.Context, name string, conn *pgx.Conn) error {
		noted, err := collation.Note(ctx, conn)
		if len(noted) > 0 {
			all[name] = noted
		}
		return err
	})
	if err != nil {
		return err
	}
	return fsx.WriteJSON(ordersFile(p.fresh), all, 0o600)
}

// putOrders has it on record again: by that PostgreSQL knows which indexes another ICU may sort
// otherwise. It is done once, as an index that is made anew changes the record.
func (m *Majors) putOrders(ctx context.Context, data string) error {
	file := ordersFile(data)
	var all map[string][]collation.Recorded
	if err := fsx.ReadJSON(file, &all); errors.Is(err, fs.ErrNotExist) || err == nil && len(all) == 0 {
		return nil
	} else if err != nil {
		return err
	}
	err := m.eachDatabase(ctx, func(ctx context.Context, name string, conn *pgx.Conn) error {
		return collation.PutBack(ctx, conn, all[name])
	})
	if err != nil {
		return err
	}
	clear(all)
	return fsx.WriteJSON(file, all, 0o600)
}

// sortAnew makes those indexes anew. What cannot be made is left to pgha collation, as PostgreSQL
// still knows of it.
func (m *Majors) sortAnew(ctx context.Context, data string) error {
	file := ordersFile(data)
	if !fileExists(file) {
		return nil
	}
	self, err := m.n.Member(m.n.Config.Name)
	if err != nil {
		return err
	}
	err = m.eachDatabase(ctx, func(ctx context.Context, name string, conn *pgx.Conn) error {
		if err := collation.Prepare(ctx, conn); err != nil {
			return err
		}
		d, err := collation.Look(ctx, conn)
		if err != nil || len(d.Orders) == 0 {
			return err
		}
		dial := func(ctx context.Context) (*pgx.Conn, error) { return m.n.Postgres(ctx, self, name) }
		faults, err := collation.Remaking{
			Dial: dial, Skip: func(collation.Index) bool { return false }, Made: func(collation.Index) {}, Doing: func(collation.Index, float64, string) {},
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
		return fmt.Errorf("note that text is sorted: %w", err)
	}
	return nil
}

// eachDatabase does something in every database of this node that takes connections.
func (m *Majors) eachDatabase(ctx context.Context, do func(context.Context, string, *pgx.Conn) error) error {
	conn, err := m.n.LocalPostgres(ctx)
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
	self, err := m.n.Member(m.n.Config.Name)
	if err != nil {
		return err
	}
	for _, name := range names {
		conn, err := m.n.Postgres(ctx, self, name)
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
