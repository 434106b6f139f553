//go:build full && extended

package lifetime

import (
	"fmt"
	"maps"
	"strconv"
	"strings"
	"testing"
	"time"

	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/testbed"
)

// writer inserts one row per transaction into the application's table t.
type writer struct {
	*testbed.Writer
	firstID int64
	started time.Time
}

// startWrites starts the writer unless it runs, and waits for a commit.
func (r *run) startWrites(t *testing.T) {
	if r.writer == nil {
		id, now := r.NextID(), time.Now()
		w, err := r.StartWriter(t.Context(), id, "n1", "n2")
		clustertest.Must(t, err)
		r.writer = &writer{w, id, now}
	}
	r.AwaitCommit(t, r.writer.Writer)
}

// stopWrites stops the writer and adds its transactions to the model.
func (r *run) stopWrites() {
	if r.writer == nil {
		return
	}
	r.writer.WaitLateAttempts()
	reported, last := map[int64]testbed.Write{}, r.writer.firstID
	for _, w := range r.writer.Stop() {
		reported[w.ID], last = w, max(last, w.ID)
	}
	sent := r.writer.started
	for id := r.writer.firstID; id <= last+1; id++ {
		w, ok := reported[id]
		if ok {
			sent = w.Sent
		} else {
			w.At = time.Now() // Stop omits the transactions that it interrupts, and they may have committed
		}
		r.model.writes = append(r.model.writes, write{id, sent, w.At, ok && w.Err == nil})
	}
	r.writer = nil
}

// fixtureVersion is a state of the fixture. The model treats each transaction that led to it as a row with a negative ID.
type fixtureVersion struct {
	fixture *clustertest.Fixture
	changes rows
}

func isFixtureChange(id int64) bool { return id < 0 }

func ordersChecksumSQL(table string) string {
	return "SELECT md5(string_agg(o::text, ',' ORDER BY id)) FROM " + table + " o"
}

// changeFixture inserts n orders, and updates and deletes others, in one transaction.
func (r *run) changeFixture(t *testing.T, n int) {
	count, sent := len(r.versions)+1, time.Now()
	id := -int64(count)
	next := fixtureVersion{changes: rows{id: true}, fixture: r.Fixture.WithChange(t, fmt.Sprintf(`BEGIN;
		DELETE FROM orders WHERE id %% 499 = %[1]d;
		UPDATE orders SET details = details || '{"change": %[1]d}' WHERE id %% 199 = %[1]d;
		INSERT INTO orders (customer, state, details)
			SELECT i %% 100, 'new', jsonb_build_object('article', i %% 97, 'change', %[1]d) FROM generate_series(1, %[2]d) i;
		COMMIT`, count, n))}
	r.model.writes = append(r.model.writes, write{id, sent, time.Now(), true})
	maps.Copy(next.changes, r.version.changes)
	r.version, r.versions[r.Fixture.Exec(t, ordersChecksumSQL("orders"))] = next, next
}

// readState returns the writes that a server has, and its version of the fixture. flags are for pgha psql.
func (r *run) readState(t *testing.T, v safety.Violation, host string, flags ...string) (rows, fixtureVersion) {
	got, found := r.readIDs(t, v, host, "t", flags...), r.readOrders(t, v, host, "orders", flags...)
	maps.Copy(got, found.changes)
	return got, found
}

// readIDs stops the writer first, so that the model knows every row.
func (r *run) readIDs(t *testing.T, v safety.Violation, host, table string, flags ...string) rows {
	r.stopWrites()
	got := rows{}
	for field := range strings.FieldsSeq(r.Read(t, v, host, "SELECT id FROM "+table, flags...)) {
		id, err := strconv.ParseInt(field, 10, 64)
		clustertest.Must(t, err)
		if got[id] {
			v.Fatalf(t, "%s on %s %v has row %d twice", table, host, flags, id)
		}
		got[id] = true
	}
	return got
}

func (r *run) readOrders(t *testing.T, v safety.Violation, host, table string, flags ...string) fixtureVersion {
	found, ok := r.versions[r.Fixture.Read(t, v, host, ordersChecksumSQL(table), flags...)]
	if !ok {
		v.Fatalf(t, "%s on %s %v matches no state that clients committed", table, host, flags)
	}
	return found
}
