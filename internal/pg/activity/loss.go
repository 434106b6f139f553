package activity

import (
	"context"
	"fmt"
	"regexp"
	"slices"

	"github.com/jackc/pgx/v5"
)

const (
	dumpTools = `^pg_(dump|restore)`
	// A prepared transaction has no PID. PostgreSQL does not show whether a lock belongs to the session or to its transaction.
	advisoryLockersSQL = `SELECT pid FROM pg_locks WHERE locktype = 'advisory' AND granted AND pid > 0`

	// ExpendableSQL is a condition on pg_stat_activity for a command that ends many idle sessions. It spares those with a
	// [Session.Loss], and those that listen, as far as their last statement shows it.
	ExpendableSQL = `backend_type = 'client backend' AND NOT (application_name ~ '` + dumpTools + `' OR query ILIKE '%listen %' ` +
		`OR pid IN (` + advisoryLockersSQL + `))`
)

var (
	dumpToolPattern        = regexp.MustCompile(dumpTools)
	concurrentIndexPattern = regexp.MustCompile(`(?i)\b(?:index|reindex .*) concurrently\b`)
)

// Loss completes "ending the session ..." with what a client cannot repair by repeating a transaction, or returns "".
// No remedy prints a command that ends a session with a loss.
func (s Session) Loss() string {
	switch {
	case dumpToolPattern.MatchString(s.Application):
		return "aborts a dump or a restore"
	case s.Type == "walsender":
		return "interrupts a consumer of replication"
	case s.State == "active" && concurrentIndexPattern.MatchString(s.Query):
		return "can leave an invalid index"
	case s.HoldsAdvisoryLock:
		return "releases an advisory lock, so that a job or a migration may run twice"
	}
	return ""
}

func addAdvisoryLocks(ctx context.Context, conn *pgx.Conn, all []Session) error {
	var lockers []int
	if err := conn.QueryRow(ctx, "SELECT ARRAY("+advisoryLockersSQL+" GROUP BY pid)").Scan(&lockers); err != nil {
		return fmt.Errorf("read the advisory locks: %w", err)
	}
	for i := range all {
		all[i].HoldsAdvisoryLock = slices.Contains(lockers, all[i].PID)
	}
	return nil
}
