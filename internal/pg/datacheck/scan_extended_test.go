//go:build full && extended

package datacheck

import (
	"bytes"
	"os"
	"testing"

	"pgha/tests/kit/must"
)

func TestManyScansUnderLoad(t *testing.T) { testNoFalseAlarm(t, startPair(t, true), 40) }

func TestScanWithoutChecksums(t *testing.T) {
	p := startPair(t, false)
	testNoFalseAlarm(t, p, 4)
	p.sql(t, "CREATE TABLE public.plain AS SELECT generate_series(1, 2000) id")
	must.Succeed(t, Checkpoint(t.Context(), p.copies))
	must.Succeed(t, overwrite(pageSize, bytes.Repeat([]byte{0xfe}, 512))(p.file(t, "primary", "'plain'")))
	must.Succeed(t, os.Truncate(p.file(t, "replica", "'plain'"), 4*pageSize))
	requireFindings(t, p.scan(t, false), "primary app table public.plain invalid_page@1", "replica app table public.plain missing_pages@4")
}

// A checksum depends on the page's number in the relation, not in its file.
func TestScanOfSecondSegment(t *testing.T) {
	p := startPair(t, true)
	p.sql(t, "CREATE TABLE public.large WITH (fillfactor = 10) AS SELECT repeat('x', 500) FROM generate_series(1, 132000)")
	must.Succeed(t, Checkpoint(t.Context(), p.copies))
	must.Succeed(t, os.Remove(p.file(t, "replica", "'large'")+".1"))
	requireFindings(t, p.scan(t, false), "replica app table public.large missing_pages@0")
}
