package settings

import (
	"strings"
	"testing"

	"pgha/internal/model/cluster"
)

func TestTransactionPoolingNotes(t *testing.T) {
	const intervals, prepared, unknown = "stores NULL", "prepared statements fail", "is unknown"
	for _, c := range []struct{ versions, want, unwanted []string }{
		{[]string{"1.18.0", "1.18.0"}, []string{intervals, prepared + " with PgBouncer 1.18.0"}, []string{unknown}},
		{[]string{"1.24.1", "1.18.0"}, []string{intervals, prepared + " with PgBouncer 1.18.0"}, []string{unknown}},
		{[]string{"1.24.1", ""}, []string{intervals, prepared, unknown}, nil},
		{[]string{"1.21.0"}, []string{prepared}, []string{intervals, unknown}},
		{[]string{"1.22.0", "1.24.1"}, []string{"Rails and psycopg 3 fail"}, []string{intervals, prepared, unknown}},
	} {
		text := strings.Join(TransactionPoolingNotes(c.versions...), "\n")
		for _, want := range append(c.want, "Django", "lib/pq", "direct_port", "SET LOCAL", "pg_dump", "pgha db url --client") {
			if !strings.Contains(text, want) {
				t.Errorf("%q: the notes lack %q:\n%s", c.versions, want, text)
			}
		}
		for _, unwanted := range c.unwanted {
			if strings.Contains(text, unwanted) {
				t.Errorf("%q: the notes have %q:\n%s", c.versions, unwanted, text)
			}
		}
	}
}

func TestPoolResetWarnings(t *testing.T) {
	safe := cluster.Settings{Pooler: "transaction"}
	unused := cluster.Settings{NoPoolReset: true}
	risky := cluster.Settings{Pooler: "transaction", NoPoolReset: true}
	for i, c := range []struct {
		before, next cluster.Settings
		want         int
	}{{safe, risky, 1}, {safe, unused, 1}, {unused, risky, 1}, {risky, risky, 0}, {risky, safe, 0}, {risky, unused, 0}, {unused, safe, 0}} {
		if got := PoolResetWarnings(c.before, c.next); len(got) != c.want {
			t.Errorf("case %d: got %q, want %d warnings", i, got, c.want)
		}
	}
}
