//go:build integration || full

package secrets

import (
	"os/exec"
	"strings"
	"testing"

	"pgha/api"
	"pgha/tests/kit/must"
	"pgha/tests/kit/pgserver"
)

func TestExpiringPasswords(t *testing.T) {
	server := pgserver.Start(t)
	conn, err := server.Connect(t.Context(), "postgres")
	must.Succeed(t, err)
	defer func() { must.Succeed(t, conn.Close(t.Context())) }()
	find := func(want int, reported ...api.Condition) api.Conditions {
		t.Helper()
		found, err := findExpiringPasswords(t.Context(), conn, reported)
		if err != nil || len(found) != want {
			t.Fatalf("got %v, want %d findings: %v", found, want, err)
		}
		return found
	}
	server.SQL(t, "postgres", `CREATE ROLE "Bob's" LOGIN PASSWORD 'x' VALID UNTIL 'yesterday'`)
	find(0)
	server.SQL(t, "postgres", "ALTER ROLE CURRENT_USER PASSWORD 'x' VALID UNTIL 'tomorrow'")
	find(1)
	found := find(2, api.Condition{Subject: "Bob's"})
	for _, c := range found {
		sql, err := exec.CommandContext(t.Context(), "sh", "-c", strings.Replace(c.Remedy, "pgha psql -c", "echo", 1)).Output()
		must.Succeed(t, err)
		server.SQL(t, "postgres", string(sql))
	}
	find(0, found...)
}
