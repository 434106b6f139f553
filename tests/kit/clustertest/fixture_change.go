package clustertest

import (
	"testing"

	"pgha/tests/kit/safety"
)

// Database returns the name of the fixture's database.
func (f *Fixture) Database() string { return fixtureDatabase }

// WithChange runs SQL on the primary and returns a fixture that expects the result. f still expects the earlier state.
func (f *Fixture) WithChange(t *testing.T, sql string) *Fixture {
	t.Helper()
	next := *f
	next.state = f.Exec(t, sql+";\n"+fixtureState)
	return &next
}

// Read runs a query in the fixture's database, and reports missing or corrupt data as a violation. flags are as for Cluster.Query.
func (f *Fixture) Read(t *testing.T, v safety.Violation, host, sql string, flags ...string) string {
	t.Helper()
	out, err := f.run(t, host, sql, flags)
	mustRead(t, v, err)
	return out
}

// Read is Query, but reports missing or corrupt data as a violation.
func (c *Cluster) Read(t *testing.T, v safety.Violation, host, sql string, flags ...string) string {
	t.Helper()
	out, err := c.query(t, host, sql, flags)
	mustRead(t, v, err)
	return out
}
