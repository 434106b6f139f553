package powercut

import (
	"crypto/sha256"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/testbed"
)

// tablespaceDisk is a second file system, so that a sync of the data directory does not cover the tablespace.
const tablespaceDisk = "/var/lib/pgha/fast"

const (
	modelTables = 24
	modelRows   = 1000
	// A change updates every changeStride-th row. The last tables never change, so no replay of WAL can repair them.
	changeStride, changedTables = 7, 12

	readHeaps = "SET enable_indexscan = off; SET enable_indexonlyscan = off; SET enable_bitmapscan = off; "
	// checkIndexes also reads the heaps of the system catalogs.
	checkIndexes = `SELECT count(bt_index_check(c.oid, true)) FROM pg_class c JOIN pg_am a ON a.oid = relam
		WHERE amname = 'btree' AND relkind = 'i' AND relpersistence = 'p'`
)

// Model knows the rows that each node must have. It computes them without asking a server.
type Model struct {
	// Version is the number of changes. A restore sets it back.
	Version int
	cluster *clustertest.Cluster
}

// Load creates the tables, every other one in the tablespace.
func (m *Model) Load(t *testing.T, c *clustertest.Cluster, tablespace string) {
	t.Helper()
	*m = Model{cluster: c}
	statements := []string{"CREATE EXTENSION amcheck"}
	for table := range modelTables {
		statements = append(statements,
			"SET default_tablespace = "+[]string{"pg_default", tablespace}[table%2],
			fmt.Sprintf("CREATE TABLE stock%d (id int PRIMARY KEY, version int, label text)", table),
			fmt.Sprintf("INSERT INTO stock%d SELECT i, 0, repeat(i::text, 20) FROM generate_series(1, %d) i", table, modelRows))
	}
	c.Query(t, "n1", strings.Join(statements, ";"))
	c.Query(t, "n1", "VACUUM (FREEZE, ANALYZE)")
}

// Change commits the next version through a host.
func (m *Model) Change(t *testing.T, host string) {
	t.Helper()
	m.Version++
	var sql strings.Builder
	for table := range changedTables {
		fmt.Fprintf(&sql, "UPDATE stock%d SET version = %d WHERE (id + %[2]d) %% %d = 0;", table, m.Version, changeStride)
	}
	m.cluster.Query(t, host, sql.String())
}

// IsCurrent reports whether the primary has the model's version.
func (m *Model) IsCurrent(t *testing.T) bool {
	t.Helper()
	return m.cluster.Read(t, safety.LostCommits, "n1", "SELECT max(version) FROM stock0") == strconv.Itoa(m.Version)
}

// digest returns the hash of the rows that a table must have.
func (m *Model) digest(table int) [sha256.Size]byte {
	var rows []byte
	for id := 1; id <= modelRows; id++ {
		version := 0
		if table < changedTables {
			version = max(0, m.Version-(id+m.Version)%changeStride)
		}
		rows = fmt.Appendf(rows, "(%d,%d,%s)", id, version, strings.Repeat(strconv.Itoa(id), 20))
	}
	return sha256.Sum256(rows)
}

// Check compares each node's own data with the model, the clients' acknowledged commits and the cluster's fixture.
func (m *Model) Check(t *testing.T, nodes ...string) {
	t.Helper()
	for _, node := range nodes {
		m.awaitReplay(t, node)
		m.checkServer(t, safety.LostCommits, node, "--node", node)
	}
}

// CheckCopy is Check for the copy of pgha restore --beside on a node.
func (m *Model) CheckCopy(t *testing.T, node string) {
	t.Helper()
	m.checkServer(t, safety.WrongRestoredData, node, "--beside")
}

func (m *Model) checkServer(t *testing.T, v safety.Violation, node string, flags ...string) {
	t.Helper()
	c := m.cluster
	var queries, want []string
	for table := range modelTables {
		queries = append(queries,
			fmt.Sprintf("SELECT %d, count(*), sha256(string_agg(s::text, '' ORDER BY id)::bytea) FROM stock%[1]d s", table))
		want = append(want, fmt.Sprintf(`%d|%d|\x%x`, table, modelRows, m.digest(table)))
	}
	contents := readHeaps + strings.Join(queries, " UNION ALL ") + " ORDER BY 1"
	if got, want := c.Read(t, v, node, contents, flags...), strings.Join(want, "\n"); got != want {
		v.Errorf(t, "the tables on %s differ from version %d of the model:\n%s\nwant:\n%s", node, m.Version, got, want)
	}
	c.Read(t, v, node, checkIndexes, flags...)
	m.checkCommits(t, v, node, flags)
	if c.Fixture != nil {
		c.Fixture.Check(t, v, node, flags...)
	}
}

func (m *Model) awaitReplay(t *testing.T, node string) {
	t.Helper()
	end := m.cluster.Query(t, node, "SELECT pg_current_wal_flush_lsn()")
	clustertest.Must(t, testbed.Until(clustertest.Within(t, Timeout), "the replay on "+node, func() error {
		if m.cluster.Query(t, node, "SELECT pg_is_in_recovery() AND pg_last_wal_replay_lsn() < '"+end+"'", "--node", node) != "f" {
			return fmt.Errorf("it has not reached %s", end)
		}
		return nil
	}))
}

func (m *Model) checkCommits(t *testing.T, v safety.Violation, node string, flags []string) {
	t.Helper()
	present := map[string]bool{}
	for id := range strings.FieldsSeq(m.cluster.Read(t, v, node, readHeaps+"SELECT id FROM t", flags...)) {
		present[id] = true
	}
	for _, id := range testbed.Acked(m.cluster.Writes) {
		if !present[strconv.FormatInt(id, 10)] {
			v.Fatalf(t, "%s lacks the acknowledged commit %d", node, id)
		}
	}
}
