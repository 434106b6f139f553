//go:build full && extended

package datacheck

import (
	"slices"
	"testing"

	"github.com/jackc/pgx/v5"

	"pgha/tests/kit/must"
)

func TestResumedScanSkipsNoDamage(t *testing.T) {
	p := startPair(t, true)
	p.sql(t, "CREATE TABLE public.t AS SELECT generate_series(1, 2000) id", "CREATE TABLE public.u TABLESPACE extra AS TABLE t")
	must.Succeed(t, Checkpoint(t.Context(), p.copies))
	scanAfter := func(after string) (positions []string, found []Finding) {
		all, err := Scan{
			Self: p.copies[1], DataDir: p.dataDir("replica"), Copies: p.copies, After: after, Spread: true,
			OnProgress: func(int64) {}, OnPosition: func(file string) { positions = append(positions, file) },
		}.Run(t.Context())
		must.Succeed(t, err)
		return positions, all["replica"]
	}
	all, _ := scanAfter("")
	var files []string
	server, err := p.copies[1].Inspect(t.Context())
	must.Succeed(t, err)
	must.Succeed(t, walkRelationFiles(p.dataDir("replica"), server.tablespaceDir, func(f relationFile) error {
		files = append(files, f.path)
		return nil
	}))
	if rest, _ := scanAfter(all[100]); !slices.Equal(rest, all[101:]) || !slices.Equal(all[:len(all)-1], files) {
		t.Fatalf("of %d files, a scan read %d, and one after the first 101 read %d", len(files), len(all)-1, len(rest)-1)
	}
	must.Succeed(t, overwrite(pageSize+5000, []byte("damaged"))(p.file(t, "replica", "'t'")))
	positions, _ := scanAfter("")
	_, found := scanAfter(positions[len(positions)-1])
	requireFindings(t, found, "replica app table public.t invalid_page@1")
}

func TestSpreadCheckpointReachesAllCopies(t *testing.T) {
	p := startPair(t, true)
	must.Succeed(t, Checkpoint(t.Context(), p.copies))
	position := p.sql(t, "SELECT pg_logical_emit_message(true, 'test', '')")
	must.Succeed(t, checkpointAll(t.Context(), p.copies, writeSpreadCheckpoint))
	for _, c := range p.copies {
		must.Succeed(t, c.withSession(t.Context(), "postgres", func(conn *pgx.Conn) error {
			return conn.QueryRow(t.Context(), "SELECT FROM pg_control_checkpoint() WHERE redo_lsn >= '"+position+"'").Scan()
		}))
	}
}
