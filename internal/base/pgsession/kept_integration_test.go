//go:build integration || full

package pgsession_test

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/pgsession"
	"pgha/tests/kit/pgserver"
)

func TestKeptSession(t *testing.T) {
	s := pgserver.Start(t)
	var kept pgsession.Kept
	defer kept.Close(t.Context())
	connect := func(ctx context.Context) (*pgx.Conn, error) { return s.Connect(ctx, "postgres") }
	run := func(sql string) (pid uint32) {
		t.Helper()
		err := kept.Use(t.Context(), connect, func(conn *pgx.Conn) error {
			pid = conn.PgConn().PID()
			_, err := conn.Exec(t.Context(), sql)
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		return pid
	}
	first := run("SELECT")
	err := kept.Use(t.Context(), connect, func(*pgx.Conn) error {
		if run("SELECT") == first {
			return errors.New("a second caller got the session that is in use")
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
	if run("BEGIN") != first {
		t.Error("the session was not kept")
	}
	second := run("SELECT")
	if second == first {
		t.Error("a session with an open transaction was kept")
	}
	s.SQL(t, "postgres", fmt.Sprintf("SELECT pg_terminate_backend(%d, 60000)", second))
	if run("SELECT") == second {
		t.Error("a terminated session was not replaced")
	}
}
