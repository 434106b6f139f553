//go:build integration || full

package pgsession_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/pgsession"
	"pgha/tests/kit/pgserver"
)

func TestForEachDatabaseSkipsUnusable(t *testing.T) {
	s := pgserver.Start(t)
	const invalidate = "UPDATE pg_database SET datconnlimit = -2 WHERE datname = "
	s.SQL(t, "postgres", "CREATE DATABASE app", "CREATE DATABASE invalid", invalidate+"'invalid'",
		"CREATE DATABASE later_dropped", "CREATE DATABASE later_invalid")
	var visited []string
	err := pgsession.ForEachDatabase(t.Context(), s.Connect, func(database string, conn *pgx.Conn) error {
		if database == "app" {
			s.SQL(t, "postgres", "DROP DATABASE later_dropped", invalidate+"'later_invalid'")
		}
		visited = append(visited, conn.Config().Database)
		return nil
	})
	if want := []string{"app", "postgres", "template1"}; err != nil || !slices.Equal(visited, want) {
		t.Errorf("visited %q, want %q; error: %v", visited, want, err)
	}
	// A statement can fail with the same code as a connection.
	err = pgsession.ForEachDatabase(t.Context(), s.Connect, func(_ string, conn *pgx.Conn) error {
		_, err := conn.Exec(t.Context(), "DROP DATABASE later_dropped")
		return err
	})
	if err == nil || pgsession.IsGone(err) || !strings.HasPrefix(err.Error(), "database app: ") {
		t.Errorf("a failed visit returns %v", err)
	}
}
