package maintain

import (
	"context"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
)

func TestOnlyZeroedSequencesAreRepaired(t *testing.T) {
	for _, c := range []struct {
		err  error
		want bool
	}{
		{&pgconn.PgError{Code: "XX000", Message: `bad magic number in sequence "s": 00000000`}, true},
		{&pgconn.PgError{Code: "XX000", Message: `bad magic number in sequence "s: 00000000": 00001716`}, false},
		{&pgconn.PgError{Code: "XX000", Message: "could not open relation with OID 16400"}, false},
		{&pgconn.PgError{Code: "55P03", Message: "canceling statement due to lock timeout"}, false},
		{context.DeadlineExceeded, false},
		{nil, false},
	} {
		if got := isZeroedSequence(c.err); got != c.want {
			t.Errorf("%v: got %t, want %t", c.err, got, c.want)
		}
	}
}
