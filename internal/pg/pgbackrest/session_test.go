package pgbackrest

import (
	"strings"
	"testing"
)

func TestFailedQueryShowsTheReason(t *testing.T) {
	const reason = "canceling statement due to user request"
	err := newError("backup", 57, "ERROR: [057]: unable to execute query 'select a,\n       f('b')': ERROR:  "+reason+"\n")
	if !strings.HasSuffix(err.Message, reason) || strings.Contains(err.Message, "\n") {
		t.Errorf("got %q, want one line that ends with PostgreSQL's reason", err.Message)
	}
}
