//go:build integration || full

package collation

import (
	"context"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"pgha/tests/kit/pgserver"

	"github.com/jackc/pgx/v5"
)

// server is a real PostgreSQL with private locales, listening only on a unix socket.
type server struct{ dir string }

func newServer(t *testing.T, locales ...string) server {
	t.Helper()
	pg := pgserver.New(t, "--locale=C.UTF-8")
	for _, l := range locales {
		if out, err := exec.CommandContext(t.Context(), "localedef", "-i", l,
			"-f", "UTF-8", filepath.Join(pg.Dir, l+".utf8")).CombinedOutput(); err != nil {
			t.Fatalf("make the locale %s (package locales): %v: %s", l, err, out)
		}
	}
	pg.Env = []string{"LOCPATH=" + pg.Dir}
	pg.Start(t, "allow_system_table_mods=on")
	return server{pg.Dir}
}

func (s server) dialer(database string) DialFunc {
	return func(ctx context.Context) (*pgx.Conn, error) {
		c, err := pgx.ParseConfig("sslmode=disable")
		if err != nil {
			return nil, err
		}
		c.Host, c.Port, c.User, c.Database = s.dir, 5432, "postgres", database
		return pgx.ConnectConfig(ctx, c)
	}
}

// exec runs each statement separately and returns the first value of the last result as text.
func (s server) exec(t *testing.T, database string, statements ...string) string {
	t.Helper()
	conn, err := s.dialer(database)(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close(context.WithoutCancel(t.Context())) }()
	var out string
	for _, sql := range statements {
		results, err := conn.PgConn().Exec(t.Context(), sql).ReadAll()
		if err != nil {
			t.Fatalf("%s: %v", strings.TrimSpace(sql), err)
		}
		out = ""
		if rows := results[len(results)-1].Rows; len(rows) > 0 {
			out = string(rows[0][0])
		}
	}
	return out
}
