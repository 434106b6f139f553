//go:build full

package dbimport

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"pgha/tests/kit/freeport"
	"pgha/tests/kit/pgserver"
)

// benchTableSQL creates a table of 500 MB with common types.
const benchTableSQL = `CREATE UNLOGGED TABLE t%d AS SELECT i::bigint AS id, timestamptz '2026-01-01' + i * interval '1 s' AS at,
	(i / 100.0)::numeric(12, 2) AS amount, md5(i::text)::uuid AS key, repeat('some text ', 15) || i AS note FROM generate_series(1, 2150000) i`

// BenchmarkComparison compares 2 GB by contents, and by row counts as pgha 0.3.0 did. Both servers run on this machine.
func BenchmarkComparison(b *testing.B) {
	const tables = 4
	port := freeport.Next(b)
	p := pair{from: pgserver.New(b), to: pgserver.Start(b)}
	p.from.Env = []string{fmt.Sprint("PGPORT=", port)}
	p.from.Start(b, "listen_addresses=127.0.0.1")
	for _, s := range []*pgserver.Server{p.from, p.to} {
		for n := range tables {
			s.SQL(b, "postgres", fmt.Sprintf(benchTableSQL, n))
		}
		s.SQL(b, "postgres", "VACUUM ANALYZE")
	}
	var counts, contents time.Duration
	measure := func(j *job, ctx context.Context, _ struct{}) (none struct{}, err error) {
		j.Database = "postgres"
		j.Source = source{Host: "127.0.0.1", Port: fmt.Sprint(port), Database: "postgres", User: "postgres", SSLMode: "disable"}
		if err := inOrder(ctx, j.openSource, j.openTarget); err != nil {
			return none, err
		}
		start := time.Now()
		for n := range tables {
			var group errgroup.Group
			sql := fmt.Sprint("SELECT count(*) FROM ONLY public.t", n)
			group.Go(func() error { return execute(ctx, j.src, sql) })
			group.Go(func() error { return execute(ctx, j.dst, sql) })
			err = errors.Join(err, group.Wait())
		}
		counts += time.Since(start)
		start = time.Now()
		err = errors.Join(err, j.compare(ctx), j.reportComparison())
		contents += time.Since(start)
		return none, err
	}
	for b.Loop() {
		if _, err := call(b.Context(), p, measure, struct{}{}); err != nil {
			b.Fatal(err)
		}
	}
	b.Log(p.to.SQL(b, "postgres", "SELECT pg_size_pretty(pg_database_size('postgres'))"))
	b.ReportMetric(counts.Seconds()/float64(b.N), "s/counts")
	b.ReportMetric(contents.Seconds()/float64(b.N), "s/contents")
}
