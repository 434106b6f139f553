//go:build integration || full

package sqladmin

import (
	"context"
	"testing"

	"pgha/tests/kit/pgserver"

	"github.com/jackc/pgx/v5"
)

// server is a real PostgreSQL that listens only on a Unix socket. root may connect as the superuser; other roles need a password.
type server struct{ dir string }

func newServer(t *testing.T) server {
	t.Helper()
	pg := pgserver.New(t)
	pg.WriteConfig(t, "pg_hba.conf", "local all postgres peer map=test\nlocal all all scram-sha-256\n")
	pg.WriteConfig(t, "pg_ident.conf", "test postgres postgres\ntest root postgres\n")
	pg.Start(t, "log_statement=all")
	return server{pg.Dir}
}

func (s server) dial(ctx context.Context, database string) (*pgx.Conn, error) {
	return s.login(ctx, "postgres", "", database)
}

func (s server) login(ctx context.Context, user, password, database string) (*pgx.Conn, error) {
	c, err := pgx.ParseConfig("sslmode=disable")
	if err != nil {
		return nil, err
	}
	c.Host, c.Port, c.User, c.Password, c.Database = s.dir, 5432, user, password, database
	return pgx.ConnectConfig(ctx, c)
}

// execAs runs a statement in a new session.
func (s server) execAs(t *testing.T, user, password, database, sql string) error {
	t.Helper()
	conn, err := s.login(t.Context(), user, password, database)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close(context.WithoutCancel(t.Context())) }()
	_, err = conn.Exec(t.Context(), sql)
	return err
}

func (s server) mustExecAs(t *testing.T, user, password, database, sql string) {
	t.Helper()
	if err := s.execAs(t, user, password, database, sql); err != nil {
		t.Fatalf("%s in %s: %s: %v", user, database, sql, err)
	}
}
