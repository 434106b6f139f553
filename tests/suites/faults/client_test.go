package faults

import (
	"io"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
)

func TestClassifyOutcome(t *testing.T) {
	for _, c := range []struct {
		err  error
		want Outcome
	}{
		{nil, Acknowledged},
		{errInRecovery, Refused},
		{noEffectError{io.EOF}, Refused},
		{&pgconn.PgError{Severity: "ERROR", Code: "25006"}, Refused},
		{&pgconn.PgError{Severity: "FATAL", Code: "57P01"}, Unknown},
		{io.ErrUnexpectedEOF, Unknown},
	} {
		if got := classifyOutcome(c.err); got != c.want {
			t.Errorf("%v: %s, want %s", c.err, got, c.want)
		}
	}
}
