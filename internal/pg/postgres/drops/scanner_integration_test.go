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

func scan(t *testing.T, server *pgserver.Server, since time.Time, filter string, commands ...string) []Drop {
	return readWALOf(t, server, since, filter, commands...).Drops()
}

// readWALOf runs the commands after a checkpoint, and reads only their WAL.
func readWALOf(t *testing.T, server *pgserver.Server, since time.Time, filter string, commands ...string) *Scanner {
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
	return s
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
	t.Run("changed rows", func(t *testing.T) { testRowChanges(t, server) })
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

func testRowChanges(t *testing.T, server *pgserver.Server) {
	const tables = `DROP TABLE IF EXISTS orders, orders_log, sales;
		CREATE TABLE orders (id int PRIMARY KEY, n int, note text) WITH (fillfactor = 40);
		ALTER TABLE orders ALTER note SET STORAGE EXTERNAL;
		INSERT INTO orders SELECT i, 0, repeat('x', 9000 * (i = 1)::int) FROM generate_series(1, 100) i;
		CREATE TABLE orders_log AS TABLE orders;
		CREATE TABLE sales (id int) PARTITION BY RANGE (id);
		CREATE TABLE low PARTITION OF sales FOR VALUES FROM (0) TO (50);
		CREATE TABLE high PARTITION OF sales DEFAULT;
		INSERT INTO sales SELECT id FROM orders`
	for _, c := range []struct{ name, filter, commands, want string }{
		{"largest first", "orders", "DELETE FROM orders WHERE id < 4; UPDATE orders SET n = 1", "orders 97 0, orders 0 3"},
		{"indexed column", "ORDERS", "UPDATE orders SET id = -id", "orders 100 0"},
		{"whole name", "orders", "DELETE FROM orders_log; DELETE FROM orders WHERE id = 1", "orders 0 1"},
		{"part of a name", "order", "DELETE FROM orders_log; DELETE FROM orders WHERE id = 1", "orders_log 0 100, orders 0 1"},
		{"no name", "", "DELETE FROM orders", ""},
		{"locks and inserts", "orders", "SELECT FROM orders FOR UPDATE; INSERT INTO orders VALUES (0)", ""},
		{"rollback", "orders", "BEGIN; DELETE FROM orders; ROLLBACK", ""},
		{"subtransactions", "orders", "BEGIN; SAVEPOINT a; DELETE FROM orders; ROLLBACK TO a; UPDATE orders SET n = 1 WHERE id < 6;" +
			"SAVEPOINT b; DELETE FROM orders WHERE id > 98; RELEASE a; COMMIT", "orders 5 2"},
		{"prepared", "orders", "BEGIN; DELETE FROM orders; PREPARE TRANSACTION 'p'; COMMIT PREPARED 'p'", "orders 0 100"},
		{"partitions", "sales", "UPDATE sales SET id = id + 10", "sales 100 0"},
		{"one partition", "low", "DELETE FROM sales", "low 0 49"},
		{"rewritten", "orders", "DELETE FROM orders WHERE id > 10; VACUUM FULL orders; UPDATE orders SET n = 1; VACUUM FULL orders",
			"orders 0 90, orders 10 0"},
		{"rewritten partition", "sales", "DELETE FROM sales; VACUUM FULL low", "sales 0 100"},
		{"dropped later", "orders", "DELETE FROM orders; DELETE FROM sales; DROP TABLE orders, sales", "orders 0 100"},
	} {
		server.SQL(t, "postgres", tables)
		changes, complete := readWALOf(t, server, time.Time{}, c.filter, strings.Split(c.commands, ";")...).RowChanges()
		var got []string
		for _, r := range changes {
			got = append(got, fmt.Sprintf("%s %d %d", r.Table, r.Updated, r.Deleted))
		}
		if strings.Join(got, ", ") != c.want || !complete {
			t.Errorf("%s: got %q (complete: %t), want %q", c.name, got, complete, c.want)
		}
	}
	server.SQL(t, "postgres", tables)
	changes, _ := readWALOf(t, server, time.Time{}, "orders", `DO 'BEGIN FOR i IN 1..100 LOOP
		BEGIN UPDATE public.orders SET n = 1 WHERE id = i; EXCEPTION WHEN OTHERS THEN END; END LOOP; END'`).RowChanges()
	want := server.SQL(t, "postgres", `SELECT min(xmin::text::int8) || '-' || max(xmin::text::int8),
		(SELECT (extract(epoch FROM timestamp) * 1e6)::bigint - 1 FROM pg_last_committed_xact()) FROM orders`)
	if len(changes) != 1 || fmt.Sprint(changes[0].UpdatedBy, "|", changes[0].Before.UnixMicro()) != want {
		t.Errorf("got %+v, want the IDs and the time %s", changes, want)
	}
}
