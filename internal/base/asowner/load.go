package asowner

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
)

// batchBytes limits the rows that wait on the server's disk for their insertion.
const batchBytes = 128 << 20

// Column is a column that [Runner.Load] fills.
type Column struct{ Name, Type string }

// Load inserts rows in the text format of COPY into a table, as role.
//
// COPY FROM STDIN cannot run inside a function, so the superuser copies the rows into text columns. The role converts them
// through a row type, which calls the types' input functions as COPY does, and none of the casts that users define.
func (r *Runner) Load(ctx context.Context, role, table string, columns []Column, rows io.Reader) error {
	var names, typed, plain []string
	for _, c := range columns {
		names = append(names, c.Name)
		typed = append(typed, c.Name+" "+c.Type)
		plain = append(plain, fmt.Sprintf("c%d text", len(plain)))
	}
	err := r.changeHelpers(ctx, fmt.Sprintf(`CREATE TYPE %[1]s.typed AS (%[2]s); GRANT USAGE ON TYPE %[1]s.typed TO PUBLIC;
		SET LOCAL ROLE %[1]s; CREATE UNLOGGED TABLE %[1]s.batch (%[3]s); GRANT SELECT ON %[1]s.batch TO PUBLIC; SET LOCAL ROLE NONE`,
		r.name, strings.Join(typed, ", "), strings.Join(plain, ", ")))
	if err != nil {
		return err
	}
	if len(names) > 0 {
		table += " (" + strings.Join(names, ", ") + ")"
	}
	// OFFSET keeps the planner from converting a row once for each column.
	insert := fmt.Sprintf(`INSERT INTO %[2]s OVERRIDING SYSTEM VALUE
		SELECT (r).* FROM (SELECT b::text::%[1]s.typed AS r FROM %[1]s.batch b OFFSET 0) converted`, r.name, table)
	for b := (&batch{rows: bufio.NewReaderSize(rows, 64<<10)}); !b.last; b.size = 0 {
		if _, err := r.conn.PgConn().CopyFrom(ctx, b, "COPY "+r.name+".batch FROM STDIN"); err != nil {
			return err
		}
		if err := r.Exec(ctx, role, insert); err != nil {
			return err
		}
		if _, err := r.conn.Exec(ctx, "TRUNCATE "+r.name+".batch"); err != nil {
			return err
		}
	}
	return r.changeHelpers(ctx, fmt.Sprintf("DROP TABLE %[1]s.batch; DROP TYPE %[1]s.typed", r.name))
}

// batch ends at the first end of a row after batchBytes. Each row is one line.
type batch struct {
	rows    *bufio.Reader
	pending []byte
	size    int
	inRow   bool
	last    bool
}

func (b *batch) Read(p []byte) (n int, err error) {
	for n < len(p) {
		if len(b.pending) == 0 {
			if b.last || b.size >= batchBytes && !b.inRow {
				return n, io.EOF
			}
			b.pending, err = b.rows.ReadSlice('\n')
			b.size += len(b.pending)
			b.inRow = errors.Is(err, bufio.ErrBufferFull)
			b.last = errors.Is(err, io.EOF)
			if err != nil && !b.inRow && !b.last {
				return n, err
			}
		}
		copied := copy(p[n:], b.pending)
		b.pending = b.pending[copied:]
		n += copied
	}
	return n, nil
}
