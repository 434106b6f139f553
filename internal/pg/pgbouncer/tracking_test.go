//go:build integration || full

package pgbouncer

import (
	"testing"

	"github.com/jackc/pgx/v5"

	"pgha/tests/kit/must"
)

// TestTrackedState covers the installed PgBouncer.
func TestTrackedState(t *testing.T) { checkTrackedState(t, newFixture(t, Transaction)) }

// checkTrackedState checks that the state that a version is said to track outlives the reset, and that other state does not. Two
// clients share one server connection, and neither may see the other's state.
func checkTrackedState(t *testing.T, f *fixture) {
	t.Helper()
	version, err := f.console.Version(t.Context())
	must.Succeed(t, err)
	t.Log("PgBouncer", version)
	first, second := f.dialApp(t), f.dialApp(t)
	// The first configuration has no version, like that of an older pgha. Its clients must stay connected.
	f.conf.PoolSize, f.conf.Version = 1, version
	f.reload(t, "server_idle_timeout = 0\n")
	show := func(c *pgx.Conn, name string) (value string) {
		must.Succeed(t, c.QueryRow(t.Context(), "SHOW "+name).Scan(&value))
		return value
	}
	for _, c := range []struct {
		name, value string
		tracked     bool
	}{
		{"TimeZone", "Pacific/Auckland", true},
		{"DateStyle", "German, DMY", true},
		{"intervalstyle", "iso_8601", TracksIntervalStyle(version)},
		{"statement_timeout", "1h", false},
	} {
		initial := show(second, c.name)
		_, err := first.Exec(t.Context(), "SET "+c.name+" = '"+c.value+"'")
		must.Succeed(t, err)
		want := initial
		if c.tracked {
			want = c.value
		}
		for range 2 {
			if got := show(first, c.name); got != want {
				t.Errorf("%s is %q in the next transaction, want %q", c.name, got, want)
			}
			for _, other := range []*pgx.Conn{second, f.dialApp(t)} {
				if got := show(other, c.name); got != initial {
					t.Errorf("%s of another client is %q, want %q", c.name, got, initial)
				}
			}
		}
	}
	if backendPID(t, first) != backendPID(t, second) {
		t.Error("the clients have not shared a server connection")
	}
	checkPreparedStatements(t, version, first, second)
}

// checkPreparedStatements has each client prepare another statement under the same name.
func checkPreparedStatements(t *testing.T, version string, first, second *pgx.Conn) {
	t.Helper()
	clients := map[string]*pgx.Conn{"first": first, "second": second}
	for text, c := range clients {
		_, err := c.PgConn().Prepare(t.Context(), "kept", "SELECT '"+text+"'", nil)
		must.Succeed(t, err)
	}
	for range 3 {
		for text, c := range clients {
			result := c.PgConn().ExecPrepared(t.Context(), "kept", nil, nil, nil).Read()
			if !TracksPreparedStatements(version) {
				checkErrorContains(t, result.Err, "does not exist")
				continue
			}
			must.Succeed(t, result.Err)
			if got := string(result.Rows[0][0]); got != text {
				t.Errorf("the %s client ran the statement of the %s", text, got)
			}
		}
	}
}
