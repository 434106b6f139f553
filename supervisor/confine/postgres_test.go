//go:build integration || full

package confine

import (
	"context"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// The host's PostgreSQL must run confined with JIT, parallel workers, and an archive command that starts other programs.
func TestPostgresRunsConfined(t *testing.T) {
	u, err := user.Lookup("postgres")
	if err != nil {
		t.Fatal(err)
	}
	uid, err := strconv.ParseUint(u.Uid, 10, 32)
	if err != nil {
		t.Fatal(err)
	}
	gid, err := strconv.ParseUint(u.Gid, 10, 32)
	if err != nil {
		t.Fatal(err)
	}
	found, err := filepath.Glob("/usr/lib/postgresql/*/bin/postgres")
	if err != nil || len(found) == 0 {
		t.Fatalf("no PostgreSQL on this host: %v", err)
	}
	bin := filepath.Dir(slices.Max(found))
	dir, _ := setupTestDir(t)
	workDir := filepath.Join(dir, "own")
	data := filepath.Join(workDir, "data")
	policy := Policy{Profile: Database, User: &User{UID: uint32(uid), GID: uint32(gid)}}
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	run := func(path string, args ...string) string {
		t.Helper()
		cmd := policy.Command(ctx, path, args...)
		cmd.Env, cmd.Dir = []string{"PATH=/usr/bin:/bin", "LC_ALL=C.UTF-8"}, "/"
		// Use a file, because the postmaster would keep a pipe open.
		out, err := os.Create(filepath.Join(t.TempDir(), "out"))
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = out.Close() }()
		cmd.Stdout, cmd.Stderr = out, out
		err = cmd.Run()
		text, _ := os.ReadFile(out.Name())
		if err != nil {
			t.Fatalf("%s %q: %v: %s", path, args, err, text)
		}
		return string(text)
	}
	run(filepath.Join(bin, "initdb"), "--no-sync", "--auth=peer", "-D", data)
	archive := filepath.Join(workDir, "archive")
	command := "mkdir -p " + archive + " && cp %p " + archive +
		"/%f && python3 -c 'import ctypes, sqlite3, subprocess; subprocess.run([\"true\"], check=True)'"
	conf, err := os.OpenFile(filepath.Join(data, "postgresql.conf"), os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := conf.WriteString("listen_addresses = ''\nunix_socket_directories = '" + workDir +
		"'\narchive_mode = on\narchive_command = '" + strings.ReplaceAll(command, "'", "''") +
		"'\njit_above_cost = 0\njit_inline_above_cost = 0\njit_optimize_above_cost = 0\n"); err != nil {
		t.Fatal(err)
	}
	if err := conf.Close(); err != nil {
		t.Fatal(err)
	}
	run(filepath.Join(bin, "pg_ctl"), "start", "-w", "-s", "-D", data, "-l", filepath.Join(workDir, "log"))
	defer func() {
		text, _ := os.ReadFile(filepath.Join(workDir, "log"))
		if t.Failed() {
			t.Logf("%s", text)
		}
	}()
	defer run(filepath.Join(bin, "pg_ctl"), "stop", "-w", "-s", "-m", "fast", "-D", data)
	pid, err := os.ReadFile(filepath.Join(data, "postmaster.pid"))
	if err != nil {
		t.Fatal(err)
	}
	line, _, _ := strings.Cut(string(pid), "\n")
	postmaster, err := strconv.Atoi(line)
	if err != nil {
		t.Fatal(err)
	}
	if s, err := Observe(postmaster,
		&State{Layers: []string{"bounding set", "capabilities", "no new privileges", "seccomp"}}); err != nil || s.Level != Full {
		t.Errorf("the postmaster: %+v, %v", s, err)
	}
	psql := func(statements ...string) string {
		t.Helper()
		args := []string{"-XAt", "-v", "ON_ERROR_STOP=1", "-h", workDir, "-d", "postgres"}
		for _, s := range statements {
			args = append(args, "-c", s)
		}
		return run(filepath.Join(bin, "psql"), args...)
	}
	plan := psql("CREATE TABLE t AS SELECT generate_series(1, 200000) AS n", "ANALYZE t", "SET min_parallel_table_scan_size = 0",
		"SET parallel_setup_cost = 0", "SET parallel_tuple_cost = 0",
		"EXPLAIN (ANALYZE) SELECT sum(n::numeric * n) FROM t")
	if !strings.Contains(plan, "JIT:") || !strings.Contains(plan, "Workers Launched: ") || strings.Contains(plan, "Workers Launched: 0") {
		t.Errorf("no JIT, or no parallel workers:\n%s", plan)
	}
	psql("SELECT pg_switch_wal()")
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(50 * time.Millisecond) {
		if psql("SELECT archived_count > 0 FROM pg_stat_archiver") == "t\n" {
			break
		}
		if time.Now().After(deadline) {
			t.Fatalf("nothing was archived: %s", psql("SELECT * FROM pg_stat_archiver"))
		}
	}
	// PostgreSQL's children inherit the confinement.
	for command, want := range map[string]bool{"true": true, "unshare --user true": false} {
		cmd := policy.Command(ctx, filepath.Join(bin, "psql"), "-XAt", "-v", "ON_ERROR_STOP=1", "-h", workDir, "-d", "postgres",
			"-c", "COPY (SELECT 1) TO PROGRAM 'cat >/dev/null; "+command+"'")
		if out, err := cmd.CombinedOutput(); (err == nil) != want {
			t.Errorf("%s: %v: %s", command, err, out)
		}
	}
}
