//go:build full && extended

package dbimport

import (
	"testing"

	"pgha/tests/kit/wait"
)

// A slow row filter stands in for millions of changes to unpublished tables: the walsender is busy and has nothing to send.
func TestImportPassesLargeSkippedTransaction(t *testing.T) {
	p := startPair(t)
	p.to.SQL(t, "postgres", "ALTER SYSTEM SET wal_receiver_timeout = '5s'", "SELECT pg_reload_conf()")
	expect(t, p.start(t.Context()))
	publication := p.from.SQL(t, "shop", "SELECT pubname FROM pg_publication")
	p.from.SQL(t, "shop", "ALTER PUBLICATION "+publication+" SET TABLE plain WHERE (length(repeat('x', 50000 + id)) = 50000)",
		"INSERT INTO plain SELECT generate_series(2, 30000)", "INSERT INTO plain VALUES (0)")
	wait.Until(t, "the row after the large transaction", func() bool { return p.to.SQL(t, "shop", "SELECT min(id) FROM plain") == "0" })
}
