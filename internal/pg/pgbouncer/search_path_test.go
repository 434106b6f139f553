//go:build integration || full

package pgbouncer

import (
	"os"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"pgha/tests/kit/must"
)

// tracksSearchPath reports whether PgBouncer restores a client's search_path for each transaction, which needs PostgreSQL to report it.
func (f *fixture) tracksSearchPath(t *testing.T) bool {
	t.Helper()
	version, err := f.console.Version(t.Context())
	must.Succeed(t, err)
	return isAtLeast(version, 26) && f.superuser(t).PgConn().ParameterStatus("search_path") != ""
}

func showSearchPath(t *testing.T, c *pgx.Conn) (path string) {
	t.Helper()
	must.Succeed(t, c.QueryRow(t.Context(), "SHOW search_path").Scan(&path))
	return path
}

// checkDocumentedError checks that the manual quotes an error that a client has seen.
func checkDocumentedError(t *testing.T, err error, quoted string) {
	t.Helper()
	checkErrorContains(t, err, quoted)
	for _, page := range []string{"guides/pooler.md", "incidents/cannot-connect.md"} {
		if text, err := os.ReadFile("../../../docs/" + page); err != nil || !strings.Contains(string(text), quoted) {
			t.Errorf("%s does not quote %q: %v", page, quoted, err)
		}
	}
}

func TestSearchPath(t *testing.T) {
	f := newFixture(t, Transaction)
	f.conf.PoolSize = 1
	f.reload(t, "server_idle_timeout = 0\n") // all clients must get the same session
	tracked := f.tracksSearchPath(t)
	other := f.dialApp(t)
	defaultPath := showSearchPath(t, other)
	checkNotInherited := func(t *testing.T) {
		t.Helper()
		if got := showSearchPath(t, other); got != defaultPath {
			t.Errorf("another client has the search_path %q, want %q", got, defaultPath)
		}
	}

	t.Run("in the connection string, it is applied or refused", func(t *testing.T) {
		c, err := f.dial(t, "app", "secret", "postgres", "search_path=app")
		if !tracked {
			checkDocumentedError(t, err, "unsupported startup parameter: search_path")
			return
		}
		must.Succeed(t, err)
		for range 3 {
			if got := showSearchPath(t, c); got != "app" {
				t.Errorf("the search_path is %q, want app", got)
			}
			checkNotInherited(t)
		}
	})

	t.Run("emptied, as by a dump script", func(t *testing.T) {
		c := f.dialApp(t)
		_, err := c.Exec(t.Context(), "SELECT set_config('search_path', '', false)")
		must.Succeed(t, err)
		checkNotInherited(t)
		_, err = c.Exec(t.Context(), "SELECT 1")
		if tracked {
			// PgBouncer cannot restore an empty value. The only way to stop its tracking is ignore_startup_parameters, with which a
			// client that has a search_path in its connection string would silently use another schema.
			checkDocumentedError(t, err, "invalid server parameter")
		} else {
			must.Succeed(t, err)
		}
		checkNotInherited(t)
	})
}
