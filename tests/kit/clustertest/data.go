package clustertest

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"pgha/tests/kit/safety"
	"pgha/tests/kit/testbed"
)

// Query runs SQL as superuser in the application's database and returns the unaligned result.
// flags are for pgha psql, which connects to the primary unless they include --node or --beside.
func (c *Cluster) Query(t *testing.T, host, sql string, flags ...string) string {
	t.Helper()
	out, err := c.query(t, host, sql, flags)
	Must(t, err)
	return out
}

func (c *Cluster) query(t *testing.T, host, sql string, flags []string) (string, error) {
	args := slices.Concat([]string{"psql"}, flags, []string{"-d", testbed.AppDatabase, "-v", "VERBOSITY=verbose", "-XAtqc", sql})
	out, err := c.Pgha(Within(t, Timeout), host, args...)
	return strings.TrimSpace(out), err
}

const salesChecksum = `SELECT count(*), md5(string_agg((s, c)::text, ',' ORDER BY s.id))
	FROM sales s JOIN customers c ON c.id = s.customer`

// LoadSales creates the tables customers and sales with random rows, and returns their checksum.
func (c *Cluster) LoadSales(t *testing.T) (checksum string) {
	t.Helper()
	c.Query(t, "n1", `DROP TABLE IF EXISTS sales, customers;
		CREATE TABLE customers (id int PRIMARY KEY, name text UNIQUE);
		CREATE TABLE sales (id bigserial PRIMARY KEY, customer int REFERENCES customers, total numeric(9, 2), details jsonb);
		INSERT INTO customers SELECT i, md5(i::text) FROM generate_series(0, 999) i;
		INSERT INTO sales (customer, total, details)
			SELECT i % 1000, random() * 500, jsonb_build_object('article', i % 97) FROM generate_series(1, 50000) i;
		CREATE INDEX ON sales USING gin (details)`)
	return c.Query(t, "n1", salesChecksum)
}

// CheckSales reports a violation unless the tables of LoadSales have the checksum. flags are as for Query.
func (c *Cluster) CheckSales(t *testing.T, v safety.Violation, host, checksum string, flags ...string) {
	t.Helper()
	c.CheckData(t, v, host, salesChecksum, checksum, flags...)
}

// CheckData reports a violation if a query has another result than want, or finds a table missing or corrupt.
// Other errors, such as a failed connection, are ordinary failures. flags are as for Query.
func (c *Cluster) CheckData(t *testing.T, v safety.Violation, host, sql, want string, flags ...string) {
	t.Helper()
	got, err := c.query(t, host, sql, flags)
	mustRead(t, v, err)
	if got != want {
		v.Errorf(t, "%s on %s: got %q, want %q", sql, host, got, want)
	}
}

// mustRead ends the test after a failed query, with a violation if data is missing or corrupt.
func mustRead(t *testing.T, v safety.Violation, err error) {
	t.Helper()
	switch {
	case err != nil && !badData.MatchString(err.Error()):
		t.Fatal(err)
	case err != nil:
		v.Fatalf(t, "%v", err)
	}
}

// badData matches the SQLSTATEs undefined_table, undefined_object, undefined_file, data_corrupted and index_corrupted.
var badData = regexp.MustCompile(` (42P01|42704|58P01|XX001|XX002): `)
