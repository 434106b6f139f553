package tablerestore

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"
)

// Undo has the psql scripts that bring the old rows back into a table that still exists. pgha never runs them itself.
type Undo struct {
	// Compare counts the rows that are missing, changed, added and unchanged. It changes nothing.
	Compare string `json:"compare_sql,omitempty"`
	// Update resets the rows that were last written by the transactions in the psql variable "transactions". It is empty if the table
	// has no column that an UPDATE can set.
	Update string `json:"update_sql,omitempty"`
	// Insert inserts the rows whose keys are missing.
	Insert string `json:"insert_sql,omitempty"`
	// Impossible says why there are no scripts.
	Impossible string `json:"impossible,omitempty"`
}

// column describes a column for the scripts. Names are quoted for SQL.
type column struct {
	Name, Type string // Type includes the collation
	Generated  bool
	Always     bool   // an identity column that UPDATE cannot set
	Equals     string // the operator of the primary key, if the column is part of it
	Sequence   string // an SQL literal with the name of the column's own ascending sequence, if any
}

func (c column) isKey() bool      { return c.Equals != "" }
func (c column) isInserted() bool { return !c.Generated }
func (c column) isUpdated() bool  { return !c.Generated && !c.Always }

// shape is a table's definition as far as the scripts need it.
type shape struct {
	columns     []column
	hasChildren bool // by inheritance; the primary key does not cover them
}

const columnsSQL = `
SELECT quote_ident(attname), format_type(atttypid, atttypmod) || ' ' || attcollation::regcollation, attgenerated <> '', attidentity = 'a',
	coalesce((SELECT CASE WHEN oprnamespace = 'pg_catalog'::regnamespace THEN oprname::text
			ELSE format('OPERATOR(%s.%s)', oprnamespace::regnamespace, oprname) END
		FROM pg_index, unnest(indkey::int2[], indclass::oid[]) k(number, class) JOIN pg_opclass c ON c.oid = class
		JOIN pg_amop ON (amopfamily, amoplefttype, amoprighttype, amopstrategy) = (opcfamily, opcintype, opcintype, 3)
		JOIN pg_operator o ON o.oid = amopopr
		WHERE indrelid = attrelid AND indisprimary AND NOT indisexclusion AND number = attnum), ''),
	coalesce((SELECT min(quote_literal(seqrelid::regclass)) FROM pg_depend JOIN pg_sequence ON seqrelid = objid
		WHERE (classid, refclassid, refobjid, refobjsubid) = ('pg_class'::regclass, 'pg_class'::regclass, attrelid, attnum)
		AND seqincrement > 0 AND atttypid = ANY ('{int2,int4,int8}'::regtype[])), '')
FROM pg_attribute JOIN pg_class t ON t.oid = attrelid
WHERE attrelid = to_regclass($1) AND relkind IN ('r', 'p') AND attnum > 0 AND NOT attisdropped ORDER BY attnum`

const hasChildrenSQL = `SELECT EXISTS (SELECT FROM pg_inherits JOIN pg_class c ON c.oid = inhrelid
	WHERE inhparent = to_regclass($1) AND NOT relispartition)`

func readShape(ctx context.Context, conn *pgx.Conn, table string) (s shape, err error) {
	s.columns, err = query[column](ctx, conn, columnsSQL, table)
	if err != nil {
		return s, err
	}
	err = conn.QueryRow(ctx, hasChildrenSQL, table).Scan(&s.hasChildren)
	return s, err
}

// decideUndoColumns returns the live columns that the copy has too, or the reason why no script could match and write the rows safely.
func decideUndoColumns(old, live shape) (columns []column, impossible string) {
	switch {
	case len(live.columns) == 0 && len(old.columns) > 0:
		return nil, "no table with its name and columns exists now"
	case old.hasChildren || live.hasChildren:
		return nil, "other tables inherit from it, and the copy does not tell their rows apart"
	case !slices.ContainsFunc(live.columns, column.isKey):
		return nil, "it has no primary key, so its rows cannot be matched with the old ones"
	}
	for _, o := range old.columns {
		i := slices.IndexFunc(live.columns, func(c column) bool { return c.Name == o.Name })
		switch {
		case i < 0 || live.columns[i].Type != o.Type || live.columns[i].Generated != o.Generated:
			return nil, "its column " + o.Name + " was dropped, renamed or changed since"
		case live.columns[i].Equals != o.Equals:
			return nil, "its primary key has changed since"
		}
		columns = append(columns, live.columns[i])
	}
	if slices.ContainsFunc(live.columns, func(c column) bool { return c.isKey() && !slices.Contains(columns, c) }) {
		return nil, "its primary key has changed since"
	}
	return columns, ""
}

// planUndo writes the scripts. It reads only catalogs and sequences.
func (j *job) planUndo(ctx context.Context) (Undo, error) {
	old, err := readShape(ctx, j.source, j.table.Name)
	if err != nil {
		return Undo{}, err
	}
	live, err := readShape(ctx, j.live, j.table.Name)
	if err != nil {
		return Undo{}, err
	}
	columns, impossible := decideUndoColumns(old, live)
	if impossible != "" {
		return Undo{Impossible: impossible}, nil
	}
	w := undoWriter{table: j.table.Name, copy: j.result.Into, encoding: encodingOf(j.live), columns: columns, issued: map[string]int64{}}
	for _, c := range old.columns {
		if c.Sequence == "" {
			continue
		}
		var last int64
		if err := j.source.QueryRow(ctx, "SELECT coalesce(pg_sequence_last_value("+c.Sequence+"), 0)").Scan(&last); err != nil {
			return Undo{}, err
		}
		w.issued[c.Name] = last
	}
	u := Undo{Compare: w.compareScript(), Update: w.updateScript(), Insert: w.insertScript()}
	if len(u.Compare)+len(u.Update)+len(u.Insert) > maxScript {
		return Undo{Impossible: fmt.Sprintf("the scripts for its %d columns would be too long", len(columns))}, nil
	}
	return u, nil
}
