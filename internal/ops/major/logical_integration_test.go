//go:build integration || full

package major

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"pgha/internal/base/host"
	"pgha/tests/kit/must"
)

// TestReadLogical queries a real PostgreSQL with an active and an inactive slot.
func TestReadLogical(t *testing.T) {
	uid, gid, groups, err := host.LookupUser("postgres")
	must.Succeed(t, err)
	dir, err := os.MkdirTemp("", "pghalogical") // must be accessible to PostgreSQL
	must.Succeed(t, err)
	t.Cleanup(func() { must.Succeed(t, os.RemoveAll(dir)) })
	must.Succeed(t, os.Chown(dir, int(uid), int(gid)))
	versions, err := host.PostgresBinDirs()
	must.Succeed(t, err)
	command := func(program string, args ...string) *exec.Cmd {
		cmd := exec.Command(filepath.Join(versions[0].BinDir, program), args...)
		cmd.Dir, cmd.SysProcAttr = dir, &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uid, Gid: gid, Groups: groups}}
		return cmd
	}
	run := func(program string, args ...string) {
		t.Helper()
		if out, err := command(program, args...).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", program, err, out)
		}
	}
	data := filepath.Join(dir, "data")
	run("initdb", "-D", data, "--no-sync", "-U", "postgres", "-A", "trust")
	run("pg_ctl", "start", "-D", data, "-s", "-w", "-l", filepath.Join(dir, "log"),
		"-o", "-k "+dir+" -p 5443 -c listen_addresses= -c shared_buffers=16MB -c fsync=off -c wal_level=logical")
	t.Cleanup(func() { run("pg_ctl", "stop", "-D", data, "-s", "-m", "immediate") })
	conn, err := pgx.Connect(t.Context(), "host="+dir+" port=5443 user=postgres dbname=postgres")
	must.Succeed(t, err)
	defer func() { must.Succeed(t, conn.Close(t.Context())) }()
	for _, text := range []string{
		"SELECT pg_create_logical_replication_slot(name, 'test_decoding') FROM unnest(ARRAY['away', 'cdc']) name",
		"SELECT pg_create_physical_replication_slot('barman')",
		"CREATE SUBSCRIPTION warehouse CONNECTION 'host=/nowhere' PUBLICATION p WITH (connect = false)",
		"CREATE SUBSCRIPTION off CONNECTION 'host=/nowhere' PUBLICATION p WITH (connect = false)",
		"ALTER SUBSCRIPTION warehouse ENABLE",
	} {
		_, err := conn.Exec(t.Context(), text)
		must.Succeed(t, err)
	}
	reader := command("pg_recvlogical", "-h", dir, "-p", "5443", "-U", "postgres", "-d",
		"postgres", "--slot", "cdc", "--start", "-f", "/dev/null")
	must.Succeed(t, reader.Start())
	defer func() {
		must.Succeed(t, reader.Process.Kill())
		_ = reader.Wait() // it was killed
	}()
	want := []logicalSlot{{"away", false}, {"cdc", true}}
	for begun := time.Now(); ; time.Sleep(50 * time.Millisecond) {
		l, err := readLogical(t.Context(), conn)
		must.Succeed(t, err)
		if slices.Equal(l.slots, want) && slices.Equal(l.subscriptions, []string{"postgres.warehouse"}) {
			return
		}
		if time.Since(begun) > 2*time.Minute {
			t.Fatalf("got %+v", l)
		}
	}
}
