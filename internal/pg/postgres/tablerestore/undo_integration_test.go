//go:build integration || full

package tablerestore

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"pgha/tests/kit/must"
)

const (
	ledger = `"s ""q\"."NAME's :x
ledger"`
	// The key is composite, includes a further column, and has an operator outside pg_catalog. json and box have no usable equality.
	createLedger = `CREATE TABLE ` + ledger + ` (
		"Mail %s" citext, "order" int, line int GENERATED ALWAYS AS IDENTITY, "nöte ""\" json, area box, live float8, copy text,
		twice int GENERATED ALWAYS AS ("order" * 2) STORED, PRIMARY KEY ("order", "Mail %s") INCLUDE (live) DEFERRABLE);
	INSERT INTO ` + ledger + ` ("Mail %s", "order", "nöte ""\", area, live)
		SELECT 'a', i, '{"a":  1}', '(0,0),(1,4)', 0.1::float8 + 0.2 FROM generate_series(1, 6) i`
)

func (s servers) runScript(t *testing.T, script, transactions string) string {
	t.Helper()
	file := filepath.Join(s.Dir, "undo.sql")
	must.Succeed(t, os.WriteFile(file, []byte(script), 0o644))
	return s.Run(t, "psql", "-XAt", "-v", "transactions="+transactions, "-f", file, "dbname=live options=-csearch_path=")
}

// testUndo makes a mistake and later changes, runs the scripts, and judges by the rows.
func testUndo(t *testing.T, s servers) {
	s.SQL(t, sourceDB, createLedger)
	defer s.SQL(t, sourceDB, "DROP TABLE "+ledger)
	rows := func(database, where string) string {
		return s.SQL(t, database, "SELECT * FROM "+ledger+` WHERE "order" `+where+` ORDER BY "order"`)
	}
	t.Run("update", func(t *testing.T) {
		s.damage(t, createLedger)
		mistake := s.SQL(t, "live", `BEGIN; UPDATE `+ledger+` SET "Mail %s" = 'A' WHERE "order" = 1;
			UPDATE `+ledger+` SET area = '(0,0),(2,2)' WHERE "order" = 2;
			SAVEPOINT s; UPDATE `+ledger+` SET copy = '' WHERE "order" IN (3, 4); COMMIT`,
			`SELECT min(xmin::text::int8) || '-' || max(xmin::text::int8) FROM `+ledger+` WHERE "order" < 5`)
		s.SQL(t, "live", `UPDATE `+ledger+` SET live = 0.3 WHERE "order" IN (4, 5); DELETE FROM `+ledger+` WHERE "order" = 6;
			INSERT INTO `+ledger+` VALUES ('a', 7)`, "VACUUM (FULL, FREEZE) "+ledger)
		newer := rows("live", "> 3")
		undo := s.mustRestore(t, ledger).Undo
		compared := s.runScript(t, undo.Compare, "")
		if !strings.HasPrefix(compared, "added|1|(a,7)\nchanged|5|(a,1)\nmissing|1|(a,6)\n") {
			t.Errorf("the comparison is:\n%s", compared)
		}
		assertEqual(t, "UPDATE 3", s.runScript(t, undo.Update, "3,"+mistake))
		assertEqual(t, rows(sourceDB, "<= 3"), rows("live", "<= 3"))
		assertEqual(t, newer, rows("live", "> 3"))
		assertEqual(t, "UPDATE 0", s.runScript(t, undo.Update, mistake))
		assertEqual(t, "UPDATE 2", s.runScript(t, undo.Update, "all"))
		assertEqual(t, rows(sourceDB, "<= 5"), rows("live", "<= 5"))
	})
	t.Run("truncate", func(t *testing.T) {
		s.damage(t, createLedger+"; TRUNCATE "+ledger+" RESTART IDENTITY; INSERT INTO "+ledger+" VALUES ('A', 1)")
		newer := rows("live", "= 1")
		undo := s.mustRestore(t, ledger).Undo
		assertEqual(t, "INSERT 0 5", s.runScript(t, undo.Insert, ""))
		assertEqual(t, "INSERT 0 0", s.runScript(t, undo.Insert, ""))
		assertEqual(t, newer, rows("live", "= 1"))
		assertEqual(t, rows(sourceDB, "> 1"), rows("live", "> 1"))
		assertEqual(t, "7", s.SQL(t, "live", "INSERT INTO "+ledger+" VALUES ('a', 7) RETURNING line"))
	})
	t.Run("partitions", func(t *testing.T) {
		s.damage(t, "DROP TRIGGER refuse ON "+orders+"; DELETE FROM "+orders+" WHERE id % 3 = 0; UPDATE "+orders+" SET states = NULL")
		request := Request{Table: orders, Databases: []string{"postgres", "live"}, Schema: "old", Live: s.Connect}
		preview, err := request.Preview(t.Context())
		must.Succeed(t, err)
		assertEqual(t, Preview{Tables: []LiveTable{{Database: "live", Name: orders, Into: "old.orders"}}}, preview)

		undo := s.mustRestore(t, "orders").Undo
		s.runScript(t, undo.Compare, "")
		s.runScript(t, undo.Update, s.SQL(t, "live", "SELECT xmin FROM "+orders+" LIMIT 1"))
		s.runScript(t, undo.Insert, "")
		assertEqual(t, s.SQL(t, sourceDB, "TABLE "+orders+" ORDER BY id"), s.SQL(t, "live", "TABLE "+orders+" ORDER BY id"))

		s.SQL(t, "live", "CREATE PUBLICATION everything FOR ALL TABLES")
		if preview, err = request.Preview(t.Context()); err != nil || !preview.Publishes || preview.Check() == nil {
			t.Errorf("the preview of a second restore is %+v: %v", preview, err)
		}
		for table, want := range map[string]string{"public.odd": "no primary key", "items": "inherit"} {
			if undo := s.mustRestore(t, table).Undo; !strings.Contains(undo.Impossible, want) || undo.Insert != "" {
				t.Errorf("%s: got %+v, want %q", table, undo, want)
			}
		}
	})
}
