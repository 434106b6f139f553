//go:build integration || full

package drops

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"pgha/tests/kit/must"
	"pgha/tests/kit/pgserver"
)

// scan runs the commands after a checkpoint, and reads only their WAL.
func scan(t *testing.T, server *pgserver.Server, since time.Time, filter string, commands ...string) []Drop {
	const switchWAL = "SELECT pg_walfile_name(pg_switch_wal())"
	previous := server.SQL(t, "postgres", "CHECKPOINT", switchWAL)
	server.SQL(t, "postgres", commands...)
	last := server.SQL(t, "postgres", switchWAL)
	version, err := strconv.Atoi(server.SQL(t, "postgres", "SHOW server_version_num"))
	must.Succeed(t, err)
	s := NewScanner(version/10000, since, filter)
	conn, err := server.Connect(t.Context(), "postgres")
	must.Succeed(t, err)
	defer conn.Close(t.Context())
	must.Succeed(t, s.LoadCatalog(t.Context(), conn))
	files, err := filepath.Glob(filepath.Join(server.Dir, "data/pg_wal/0*"))
	must.Succeed(t, err)
	for _, file := range files {
		if name := filepath.Base(file); name > previous && name <= last {
			data, err := os.ReadFile(file)
			must.Succeed(t, err)
			must.Succeed(t, s.Read(bytes.NewReader(data)))
		}
	}
	return s.Drops()
}

func TestScanner(t *testing.T) {
	server := pgserver.Start(t, "wal_level=logical", "wal_keep_size=1GB", "max_prepared_transactions=1", "track_commit_timestamp=on")
	const dropped = "DROP TABLE postgres.public.t"
	for _, c := range []struct{ name, filter, commands, want string }{
		{"drop", "", "DROP TABLE t", dropped},
		{"pglz", "", "SET wal_compression = pglz; DROP TABLE t", dropped},
		{"lz4", "", "SET wal_compression = lz4; DROP TABLE t", dropped},
		{"zstd", "other", "SET wal_compression = zstd; DROP TABLE t", "DROP (name unknown) postgres.."},
		{"truncate", "", "TRUNCATE t", "TRUNCATE postgres.public.t"},
		{"rewrites", "", "VACUUM FULL t; ALTER TABLE t ALTER id TYPE bigint; REINDEX TABLE t; CLUSTER t USING t_pkey", ""},
		{"rollbacks", "", "BEGIN; DROP TABLE t; ROLLBACK; BEGIN; SAVEPOINT s; DROP TABLE t; ROLLBACK TO s; COMMIT", ""},
		{"temporary table", "", "CREATE TEMP TABLE x (); TRUNCATE x; DROP TABLE x", ""},
		{"prepared", "", "BEGIN; SAVEPOINT s; DROP TABLE t; PREPARE TRANSACTION 'p'; COMMIT PREPARED 'p'", dropped},
		{"prepared directly", "", "BEGIN; DROP TABLE t; PREPARE TRANSACTION 'p'; COMMIT PREPARED 'p'", dropped},
		{"schema", "", `CREATE SCHEMA s; CREATE TABLE s.a (); ALTER TABLE s.a RENAME TO "b'\"; DROP SCHEMA s CASCADE`,
			`DROP TABLE postgres.s.b'\`},
		{"partitioned", "Parent", "CREATE TABLE parent (i int) PARTITION BY LIST (i); TRUNCATE parent, t",
			"TRUNCATE postgres.public.parent"},
		{"database", "", "CREATE DATABASE shop; DROP DATABASE shop", "DROP DATABASE shop.."},
		{"record across files", "", "SELECT pg_logical_emit_message(false, '', repeat('x', 3000000)); DROP TABLE t", dropped},
		{"rewritten catalog", "", "VACUUM FULL pg_class; DROP TABLE t", dropped},
	} {
		t.Run(c.name, func(t *testing.T) {
			server.SQL(t, "postgres", "CREATE TABLE IF NOT EXISTS t (id serial PRIMARY KEY, note text)")
			var got []string
			for _, d := range scan(t, server, time.Time{}, c.filter, strings.Split(c.commands, ";")...) {
				got = append(got, fmt.Sprintf("%s %s.%s.%s", d.Statement, d.Database, d.Schema, d.Table))
			}
			if diff := cmp.Diff(c.want, strings.Join(got, "\n")); diff != "" {
				t.Errorf("(-want +got):\n%s", diff)
			}
		})
	}
	t.Run("time", func(t *testing.T) {
		found := scan(t, server, time.Time{}, "", "CREATE TABLE u ()", "DROP TABLE u")
		want := server.SQL(t, "postgres", "SELECT (extract(epoch FROM timestamp) * 1e6)::bigint - 1 FROM pg_last_committed_xact()")
		if len(found) != 1 || fmt.Sprint(found[0].Before.UnixMicro()) != want {
			t.Errorf("got %v, want one drop at %s", found, want)
		}
		if found := scan(t, server, time.Now().Add(time.Hour), "", "CREATE TABLE u ()", "DROP TABLE u"); len(found) > 0 {
			t.Errorf("drops before the start: %v", found)
		}
	})
}
