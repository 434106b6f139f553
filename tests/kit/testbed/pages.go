package testbed

import "fmt"

// PagesPerMB is the number of rows in a megabyte of the table pages.
const PagesPerMB = 128

// SumOfPages is a query whose result depends on every row of the table pages.
const SumOfPages = "SELECT count(*), sum(id::bigint * (n + 1)) FROM pages"

// CreatePages returns the statements that create the table pages. Each page holds one short row, so that a large table costs little
// CPU time and WAL.
func CreatePages(megabytes int) []string {
	return []string{
		"CREATE TABLE pages (id int, n int, pad char(400)) WITH (fillfactor = 10, autovacuum_enabled = off)",
		fmt.Sprintf("INSERT INTO pages SELECT generate_series(1, %d), 0, ''", megabytes*PagesPerMB),
		"ALTER TABLE pages ADD PRIMARY KEY (id), OWNER TO " + AppUser,
		"VACUUM (FREEZE, ANALYZE) pages",
	}
}

// DirtyPages returns SQL that changes so many megabytes of the table pages. It skips every second page, so that the kernel cannot
// merge the writes. A sequential scan would evict the pages at once.
func DirtyPages(megabytes int) string {
	return fmt.Sprintf("SET enable_seqscan = off; UPDATE pages SET n = n + 1 WHERE id <= %d AND id %% 2 = 0", 2*megabytes*PagesPerMB)
}
