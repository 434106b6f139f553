//go:build integration || full

package programs

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// TestSettingsState reads a real PostgreSQL's settings as clients see them, and detects a server that rejects all logins.
func TestSettingsState(t *testing.T) {
	ps := newTrialManager(t)
	data, socket := filepath.Join(ps.n.Paths.Lib, "real"), ps.n.Paths.PostgresSocket()
	for _, dir := range []string{data, socket} {
		if err := os.Mkdir(dir, 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.Chown(dir, int(ps.deps.Owners.Postgres.UID), int(ps.deps.Owners.Postgres.GID)); err != nil {
			t.Fatal(err)
		}
	}
	ps.n.Config.Postgres.DataDir = data
	run := func(program string, args ...string) {
		t.Helper()
		if err := ps.runAsPostgres(context.Background(), filepath.Join(ps.n.Config.Postgres.BinDir, program),
			append(args, "-D", data)...); err != nil {
			t.Fatal(err)
		}
	}
	set := func(lines ...string) {
		t.Helper()
		writeFile(t, filepath.Join(data, "postgresql.auto.conf"), strings.Join(lines, "\n"))
	}
	run("initdb", "--no-sync", "-U", "postgres", "--auth=trust")
	set(`search_path = '"$user", public, app'`, "tcp_keepalives_idle = 60", "tcp_user_timeout = 30s",
		"timezone = 'utc'", "archive_command = 'cp %p /x'",
		"statement_timeout = 1h", "default_transaction_isolation = serializable", "datestyle = 'German'")
	run("pg_ctl", "start", "-s", "-t", "120", "-l", filepath.Join(data, "log"),
		"-o", fmt.Sprintf("-c listen_addresses='' -c fsync=off -c shared_buffers=16MB -k %s -p %d", socket, ps.n.Config.Ports.Postgres))
	t.Cleanup(func() { run("pg_ctl", "stop", "-s", "-m", "immediate", "-t", "120") })

	s := ps.SettingsState(t.Context())
	for name, want := range map[string]string{
		"search_path": `"$user", public, app`, "tcp_keepalives_idle": "60", "tcp_user_timeout": "30000",
		"TimeZone": "utc", "archive_command": "cp %p /x",
	} {
		if row, _ := s.Parameter(name); row.Setting != want {
			t.Errorf("%s is %q, and postgres -C says %q; %v", name, row.Setting, want, s.Problems)
		}
	}
	if row, _ := s.Parameter("search_path"); row.Shown != row.Setting || row.Source != "configuration file" {
		t.Errorf("pgha's own search_path is shown: %+v", row)
	}
	for name, want := range map[string]string{
		"statement_timeout": "1h", "default_transaction_isolation": "serializable", "DateStyle": "German, DMY",
	} {
		if row, _ := s.Parameter(name); row.Shown != want || filepath.Base(row.File) != "postgresql.auto.conf" {
			t.Errorf("%s is shown as %+v, want %s from postgresql.auto.conf", name, row, want)
		}
	}
	psql := ps.DatabaseCommand(t.Context(), filepath.Join(ps.n.Config.Postgres.BinDir, "psql"),
		"-h", socket, "-p", fmt.Sprint(ps.n.Config.Ports.Postgres), "-U", "postgres", "-XAtc", "SHOW statement_timeout")
	if out, err := psql.Output(); err != nil || string(out) != "0\n" {
		t.Errorf("a program's statement_timeout is %q, %v; want 0", out, err)
	}

	set("session_preload_libraries = 'nosuch'")
	run("pg_ctl", "reload", "-s")
	for end := time.Now().Add(time.Minute); s.Shut == "" && time.Now().Before(end); time.Sleep(10 * time.Millisecond) {
		s = ps.SettingsState(t.Context())
	}
	if !strings.Contains(s.Shut, `could not access file "nosuch"`) || len(s.Settings) > 0 {
		t.Errorf("a PostgreSQL that lets nobody in says %q; %v", s.Shut, s.Problems)
	}
}
