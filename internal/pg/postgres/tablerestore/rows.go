package tablerestore

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
)

// heap is a table or partition that stores rows.
type heap struct {
	Name, Columns string
	Unlogged      bool
}

// heapsSQL lists the columns to copy. A separate table ($2) has all columns of the root, and stores generated ones as plain values.
const heapsSQL = withTree + `
	SELECT rel::regclass::text, (
		SELECT coalesce(string_agg(quote_ident(attname), ', ' ORDER BY attnum), '') FROM pg_attribute
		WHERE attrelid = CASE WHEN $2 THEN $1 ELSE rel END AND attnum > 0 AND NOT attisdropped AND ($2 OR attgenerated = '')
	), relpersistence = 'u'
	FROM tree JOIN pg_class c ON c.oid = rel WHERE relkind = 'r' ORDER BY rel`

// loadRows copies all rows and compares the counts of both servers.
func (j *job) loadRows(ctx context.Context) error {
	heaps, err := query[heap](ctx, j.source, heapsSQL, j.table.OID, j.usesSeparateTable())
	if err != nil {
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
		var rows int64
		if err := j.source.QueryRow(ctx, "SELECT count(*) FROM ONLY "+h.Name).Scan(&rows); err != nil {
			return fmt.Errorf("count the rows of %s: %w", h.Name, err)
		}
		expected[into] += rows
		if err := j.stream(ctx, h, into); err != nil {
			return fmt.Errorf("copy the rows of %s: %w", h.Name, err)
		}
	}
	for name, want := range expected {
		var got int64
		if err := j.live.QueryRow(ctx, "SELECT count(*) FROM ONLY "+name).Scan(&got); err != nil {
			return fmt.Errorf("count the rows of %s: %w", name, err)
		}
		if got != want {
			return fmt.Errorf("%s has %d rows after loading, but the backup has %d: check the database's event triggers", name, got, want)
		}
		j.result.Rows += got
	}
	return nil
}

// stream holds one row and a buffer in memory.
func (j *job) stream(ctx context.Context, from heap, into string) error {
	if from.Columns != "" {
		into += " (" + from.Columns + ")"
	}
	r, w := io.Pipe()
	read := make(chan error, 1)
	go func() {
		buffer := bufio.NewWriterSize(w, 64<<10)
		_, err := j.source.PgConn().CopyTo(ctx, buffer, "COPY (SELECT "+from.Columns+" FROM ONLY "+from.Name+") TO STDOUT")
		err = cmp.Or(err, buffer.Flush())
		w.CloseWithError(err)
		read <- err
	}()
	_, err := j.live.PgConn().CopyFrom(ctx, r, "COPY "+into+" FROM STDIN")
	_ = r.Close() // releases the writer after a failure
	if cause := <-read; cause != nil && (err == nil || !errors.Is(cause, io.ErrClosedPipe)) {
		return cause
	}
	return err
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
