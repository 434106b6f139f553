package settings

import (
	"strings"
	"testing"
)

func TestTransactionPoolingNotes(t *testing.T) {
	const intervals, prepared, unknown = "stores NULL", "prepared statements fail", "is unknown"
	for _, c := range []struct{ versions, want, unwanted []string }{
		{[]string{"1.18.0", "1.18.0"}, []string{intervals, prepared + " with PgBouncer 1.18.0"}, []string{unknown}},
		{[]string{"1.24.1", "1.18.0"}, []string{intervals, prepared + " with PgBouncer 1.18.0"}, []string{unknown}},
		{[]string{"1.24.1", ""}, []string{intervals, prepared, unknown}, nil},
		{[]string{"1.21.0"}, []string{prepared}, []string{intervals, unknown}},
		{[]string{"1.22.0", "1.24.1"}, []string{"prepared statements work"}, []string{intervals, prepared, unknown}},
	} {
		text := strings.Join(TransactionPoolingNotes(c.versions...), "\n")
		for _, want := range append(c.want, "Django", "SET LOCAL", "pg_dump", "pgha db url --client") {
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
