package tablerestore

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"pgha/internal/base/asowner"
)

// heap is a table or partition that stores rows.
type heap struct {
	Name     string
	Columns  []asowner.Column
	Unlogged bool
}

// heapsSQL lists the columns to copy. A separate table ($2) has the root's stored columns, with generated ones as plain values.
const heapsSQL = withTree + `
	SELECT rel::regclass::text, (
		SELECT coalesce(json_agg(json_build_object('name', quote_ident(attname), 'type', format_type(atttypid, atttypmod)) ORDER BY attnum), '[]')
		FROM pg_attribute
		WHERE attrelid = CASE WHEN $2 THEN $1 ELSE rel END AND attnum > 0 AND NOT attisdropped
		AND (attgenerated = '' OR $2 AND attgenerated = 's')
	), relpersistence = 'u'
	FROM tree JOIN pg_class c ON c.oid = rel WHERE relkind = 'r' ORDER BY rel`

// storeGeneratedSQL lets COPY read stored generated columns. Unlike ALTER TABLE, it needs no lock that a prepared transaction holds.
const storeGeneratedSQL = withTree + `UPDATE pg_attribute SET attgenerated = '' FROM tree WHERE attrelid = rel AND attgenerated = 's'`

// loadRows copies all rows and compares the counts of both servers.
func (j *job) loadRows(ctx context.Context) error {
	heaps, err := query[heap](ctx, j.source, heapsSQL, j.table.OID, j.usesSeparateTable())
	if err != nil {
		return err
	}
	if _, err := j.source.Exec(ctx, "BEGIN"); err != nil {
		return err
	}
	defer func() { _, _ = j.source.Exec(ctx, "ROLLBACK") }() // closing the connection rolls back too
	if _, err := j.source.Exec(ctx, storeGeneratedSQL, j.table.OID); err != nil {
		return err
	}
	expected := map[string]int64{}
	for _, h := range heaps {
		into := h.Name
		if j.usesSeparateTable() {
			into = j.result.Into
		}
		if h.Unlogged {
			j.result.LeftOut = append(j.result.LeftOut, Omitted{"rows of " + h.Name, "no backup has the rows of an unlogged table"})
		}
		rows, err := j.stream(ctx, h, into)
		if err != nil {
			return fmt.Errorf("copy the rows of %s: %w", h.Name, err)
		}
		expected[into] += rows
	}
	for name, want := range expected {
		var counts [1]struct{ Count int64 }
		if err := j.runner.Query(ctx, j.table.Owner, "SELECT count(*) FROM ONLY "+name, &counts); err != nil {
			return fmt.Errorf("count the rows of %s: %w", name, err)
		}
		got := counts[0].Count
		if got != want {
			return fmt.Errorf("%s has %d rows after loading, but the backup has %d: check the database's event triggers", name, got, want)
		}
		j.result.Rows += got
	}
	return nil
}

// stream returns the number of rows that the recovered server has sent. It holds one row and a buffer in memory.
func (j *job) stream(ctx context.Context, from heap, into string) (rows int64, err error) {
	var names []string
	for _, c := range from.Columns {
		names = append(names, c.Name)
	}
	source := from.Name // COPY of a table, unlike COPY of a query, evaluates none of its expressions
	if len(names) > 0 {
		source += " (" + strings.Join(names, ", ") + ")"
	}
	r, w := io.Pipe()
	read := make(chan error, 1)
	go func() {
		buffer := bufio.NewWriterSize(w, 64<<10)
		tag, err := j.source.PgConn().CopyTo(ctx, buffer, "COPY "+source+" TO STDOUT")
		rows = tag.RowsAffected()
		err = cmp.Or(err, buffer.Flush())
		w.CloseWithError(err)
		read <- err
	}()
	err = j.runner.Load(ctx, j.table.Owner, into, from.Columns, r)
	_ = r.Close() // releases the writer after a failure
	if cause := <-read; cause != nil && (err == nil || !errors.Is(cause, io.ErrClosedPipe)) {
		return 0, cause
	}
	return rows, err
}

// setSequences gives the new sequences their former values.
func (j *job) setSequences(ctx context.Context, created []entry) error {
	for _, e := range created {
		if e.Catalog != pgClass || !e.hasKind("SEQUENCE") {
			continue
		}
		var name string
		var value int64
		var called bool
		if err := j.source.QueryRow(ctx, "SELECT $1::oid::regclass::text", e.OID).Scan(&name); err != nil {
			return err
		}
		if err := j.source.QueryRow(ctx, "SELECT last_value, is_called FROM "+name).Scan(&value, &called); err != nil {
			return err
		}
		if _, err := j.live.Exec(ctx, "SELECT setval($1::text::regclass, $2, $3)", name, value, called); err != nil {
			return err
		}
	}
	return nil
}
