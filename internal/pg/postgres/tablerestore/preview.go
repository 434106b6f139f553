package tablerestore

import (
	"context"
	"fmt"
)

// LiveTable is a table of the live server that has the requested name. Names of tables are quoted for SQL.
type LiveTable struct {
	Database, Name string
	Into           string // where its old rows would go
	IsRestored     bool   // Into exists already
	Unlogged       bool
	OfSuperuser    bool
}

// Preview is what the live server shows about a restore before a backup is copied.
type Preview struct {
	Tables []LiveTable
	// Publishes means that a publication includes new tables by itself.
	Publishes bool
}

// PostgreSQL 14 has no pg_publication_namespace.
const publishesSQL = `SELECT EXISTS (SELECT FROM pg_publication WHERE puballtables)
	OR EXISTS (SELECT FROM pg_depend WHERE classid = to_regclass('pg_catalog.pg_publication_namespace'))`

const liveTableSQL = `SELECT to_regclass($2) IS NOT NULL, rolsuper FROM pg_class c JOIN pg_roles r ON r.oid = relowner WHERE c.oid = $1`

// Preview reads the request's databases on the live server. It needs no recovered server.
func (r Request) Preview(ctx context.Context) (p Preview, err error) {
	for _, database := range r.Databases {
		if err := r.previewIn(ctx, database, &p); err != nil {
			return Preview{}, err
		}
	}
	return p, nil
}

func (r Request) previewIn(ctx context.Context, database string, p *Preview) error {
	conn, err := r.Live.open(ctx, database)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(ctx) }()
	var publishes bool
	if err := conn.QueryRow(ctx, publishesSQL).Scan(&publishes); err != nil {
		return err
	}
	p.Publishes = p.Publishes || publishes
	tables, err := findNamed(ctx, conn, r.Table)
	for _, t := range tables {
		live := LiveTable{Database: database, Name: t.Name, Into: r.Schema + "." + t.Bare, Unlogged: t.Unlogged}
		if err := conn.QueryRow(ctx, liveTableSQL, t.OID, live.Into).Scan(&live.IsRestored, &live.OfSuperuser); err != nil {
			return err
		}
		p.Tables = append(p.Tables, live)
	}
	return err
}

// Check returns the error with which the restore is bound to fail, if any.
func (p Preview) Check() error {
	if len(p.Tables) == 1 && p.Tables[0].IsRestored {
		return errRestoredEarlier(p.Tables[0].Into)
	}
	return nil
}

func errRestoredEarlier(into string) error {
	return fmt.Errorf("%s exists from an earlier restore: use, rename or drop that table", into)
}
