//go:build integration || full

package postgres

import (
	"errors"
	"testing"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/pgsession"
	"pgha/tests/kit/must"
	"pgha/tests/kit/wait"
)

// TestClearSlotXmin stops a replica whose slot retains an xmin.
func TestClearSlotXmin(t *testing.T) {
	s := newServer(t)
	s.write(t, "pg_hba.conf", "local all postgres peer map=test\nlocal replication all trust\n")
	s.ctl(t, "start")
	s.exec(t, "SELECT pg_create_physical_replication_slot('n2', true), pg_create_physical_replication_slot('away', true)")
	b := s.standby(t, "n2")
	b.set(t, "hot_standby_feedback = on", "wal_receiver_status_interval = 1", "primary_slot_name = 'n2'")
	b.ctl(t, "start")
	conn, _ := s.session(t)
	text := func(sql string) (out string) {
		t.Helper()
		must.Succeed(t, conn.QueryRow(t.Context(), sql).Scan(&out))
		return out
	}
	const held = "SELECT (xmin IS NOT NULL)::text FROM pg_replication_slots WHERE slot_name = 'n2'"
	wait.Until(t, "the replica to say what it needs", func() bool { return text(held) == "true" })
	if found, err := InactiveXminSlots(t.Context(), conn); err != nil || len(found) != 0 {
		t.Errorf("while the replica is there: %v, %v", found, err)
	}
	b.ctl(t, "stop", "-m", "fast")

	var found []XminSlot
	wait.Until(t, "the slot to be inactive", func() bool {
		var err error
		found, err = InactiveXminSlots(t.Context(), conn)
		must.Succeed(t, err)
		return len(found) == 1
	})
	const wal = "SELECT restart_lsn::text FROM pg_replication_slots WHERE slot_name = 'n2'"
	before := text(wal)
	s.exec(t, "CREATE TABLE t AS SELECT generate_series(1, 1000) i")
	s.exec(t, "DELETE FROM t")
	cfg, err := pgx.ParseConfig("host=" + s.dir + " port=5442 user=postgres sslmode=disable")
	must.Succeed(t, err)
	pgsession.RevealTimeouts(pgsession.Apply(cfg))                // like the daemon
	s.exec(t, "ALTER ROLE postgres SET statement_timeout = '1h'") // must affect only other sessions
	daemonConn, err := pgx.ConnectConfig(t.Context(), cfg)
	must.Succeed(t, err)
	var limit, roleLimit string
	err = daemonConn.QueryRow(t.Context(), "SELECT setting, reset_val FROM pg_settings WHERE name = 'statement_timeout'").Scan(&limit,
		&roleLimit)
	must.Succeed(t, errors.Join(err, daemonConn.Close(t.Context())))
	if limit != "0" || roleLimit != "3600000" {
		t.Errorf("the daemon's statements are ended after %s ms, those of others after %s ms", limit, roleLimit)
	}
	s.exec(t, "CREATE ROLE feedback LOGIN REPLICATION")
	cfg.User = "feedback" // the daemon replicates without superuser rights
	must.Succeed(t, ClearSlotXmin(t.Context(), &cfg.Config, found[0]))
	if found, err := InactiveXminSlots(t.Context(), conn); err != nil || len(found) != 0 {
		t.Errorf("afterwards: %v, %v", found, err)
	}
	if after := text(wal); after != before {
		t.Errorf("the slot kept WAL from %s on, and keeps it from %s on", before, after)
	}
	wait.Until(t, "VACUUM to empty the table", func() bool { // an automatic ANALYZE may delay it
		s.exec(t, "VACUUM t")
		return text("SELECT pg_relation_size('t')::text") == "0"
	})

	// With logical slots on the replica.
	catalogue := XminSlot{Slot: "n2", CatalogXmin: 700}
	must.Succeed(t, ClearSlotXmin(t.Context(), &cfg.Config, catalogue))
	if got := text("SELECT catalog_xmin::text FROM pg_replication_slots WHERE slot_name = 'n2'"); got != "700" {
		t.Errorf("of the catalogue it needs rows from %s on", got)
	}
	b.ctl(t, "start")
	wait.Until(t, "the replica to be back", func() bool { return text(held) == "true" })
	if err := ClearSlotXmin(t.Context(), &cfg.Config, XminSlot{Slot: "n2"}); err == nil {
		t.Error("the slot of a replica that is there is touched")
	}
	checkStandbyReleasesCatalogXmin(t, conn, b)
}

// checkStandbyReleasesCatalogXmin gives the standby n2 a slot like the one that a former primary keeps for a third node.
func checkStandbyReleasesCatalogXmin(t *testing.T, primary *pgx.Conn, standby *server) {
	t.Helper()
	primaryHolds := func() (held bool) {
		const sql = "SELECT catalog_xmin IS NOT NULL FROM pg_replication_slots WHERE slot_name = 'n2'"
		must.Succeed(t, primary.QueryRow(t.Context(), sql).Scan(&held))
		return held
	}
	conn, _ := standby.session(t)
	standby.exec(t, "SELECT pg_create_physical_replication_slot('n3', true)")
	must.Succeed(t, ClearSlotXmin(t.Context(), &conn.Config().Config, XminSlot{Slot: "n3", CatalogXmin: 700}))
	wait.Until(t, "the standby's slot to hold back the primary", primaryHolds)
	found, err := InactiveXminSlots(t.Context(), conn)
	if err != nil || len(found) != 1 {
		t.Fatalf("on the standby: %v, %v", found, err)
	}
	must.Succeed(t, ClearSlotXmin(t.Context(), &conn.Config().Config, found[0]))
	wait.Until(t, "the primary to be released", func() bool { return !primaryHolds() })
}
