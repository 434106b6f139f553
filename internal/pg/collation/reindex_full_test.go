//go:build full

package collation

import (
	"slices"
	"strings"
	"testing"
)

// byteOrderTablesSQL creates tables sorted by bytes. Relabelling them as Latvian in the catalog simulates an upgrade that changed
// the sort order.
const byteOrderTablesSQL = `
CREATE SCHEMA "My ""Shop";
CREATE TABLE "My ""Shop"."Wörds of 'x'" (word text COLLATE "C" PRIMARY KEY, n int);
INSERT INTO "My ""Shop"."Wörds of 'x'" SELECT chr(i) || chr(j) || chr(i), i FROM generate_series(65, 122) i, generate_series(65, 122) j;
CREATE TABLE plain (word text COLLATE "C", n int, CONSTRAINT "one of each" EXCLUDE USING btree (word WITH =));
INSERT INTO plain VALUES ('a'), ('B');
CREATE INDEX of_bytes ON plain (word text_pattern_ops);
CREATE INDEX of_hashes ON plain USING hash (word);
CREATE INDEX cut_ccnew ON plain (word);
CREATE TABLE parts (word text COLLATE "C" NOT NULL) PARTITION BY RANGE (word);
CREATE TABLE upper PARTITION OF parts FOR VALUES FROM ('A') TO ('c');
CREATE TABLE lower PARTITION OF parts FOR VALUES FROM ('c') TO ('zz');
CREATE UNIQUE INDEX of_parts ON parts (word);
INSERT INTO parts VALUES ('A'), ('Z'), ('d');
CREATE TABLE numbers (word text, n int, CONSTRAINT equal CHECK (word <> 'x'));
INSERT INTO numbers VALUES ('z'), ('a');
ALTER TABLE numbers ADD CONSTRAINT late CHECK (word < 'x') NOT VALID;
CREATE INDEX of_numbers ON numbers (n) WHERE word = 'a';
CREATE INDEX of_some ON numbers (n) WHERE word > 'a';`

const relabelAsLatvianSQL = `
UPDATE pg_attribute SET attcollation = 100 WHERE attcollation = 950 AND attrelid >= 16384;
UPDATE pg_index SET indcollation = replace(indcollation::text, '950', '100')::oidvector WHERE indexrelid >= 16384;
UPDATE pg_partitioned_table SET partcollation = replace(partcollation::text, '950', '100')::oidvector;
UPDATE pg_constraint SET convalidated = true WHERE conname = 'late';
UPDATE pg_index SET indisvalid = false WHERE indexrelid = 'cut_ccnew'::regclass;`

func TestReindex(t *testing.T) {
	s := newServer(t, "lv_LV", "de_DE")
	const name = `La "den`
	s.exec(t, "postgres", `CREATE DATABASE "La ""den" LOCALE 'lv_LV.utf8' TEMPLATE template0`)
	s.exec(t, name, byteOrderTablesSQL, relabelAsLatvianSQL)
	dial := s.dialer(name)
	if d := mustInspect(t, dial); len(d.Mismatches) > 0 {
		t.Fatalf("nothing has changed, and it finds %+v", d)
	}
	host := s.exec(t, name, `SELECT pg_database_collation_actual_version(oid) FROM pg_database WHERE datname = current_database()`)
	other := map[string]string{"2.36": "2.41"}[host]
	if other == "" {
		other = "2.36"
	}
	s.exec(t, name, `UPDATE pg_database SET datcollversion = '`+other+`' WHERE datname = current_database()`)

	d := mustInspect(t, dial)
	var names []string
	for _, i := range d.Indexes {
		names = append(names, i.Name)
	}
	slices.Sort(names)
	want := []string{`"My ""Shop"."Wörds of 'x'_pkey"`, `public."one of each"`,
		"public.lower_word_idx", "public.of_some", "public.upper_word_idx"}
	if !slices.Equal(names, want) {
		t.Errorf("it would make %q anew, want %q", names, want)
	}
	if len(d.Mismatches) != 1 || !d.Mismatches[0].Doubtful() || len(d.Mismatches[0].Rules) != 3 {
		t.Errorf("it found %+v", d.Mismatches)
	}

	// Without a rebuild, no version is refreshed.
	if refreshed, left, err := Refresh(t.Context(), dial, d, false, nil); err != nil || refreshed != 0 || len(left) != 1 {
		t.Errorf("refreshed %d, left %+v: %v", refreshed, left, err)
	}

	// The index misses rows and therefore admits duplicates.
	const table = `"My ""Shop"."Wörds of 'x'"`
	inserted := s.exec(t, name,
		`WITH w AS (INSERT INTO `+table+` SELECT word, 0 FROM `+table+` ON CONFLICT DO NOTHING RETURNING 1) SELECT count(*) FROM w`)
	if inserted == "0" {
		t.Fatal("the index is right: there is nothing to test")
	}
	m, rebuilt := newTestReindexer(s, name)
	violations, err := m.Run(t.Context(), mustInspect(t, dial))
	if err != nil {
		t.Fatal(err)
	}
	if len(violations) < 2 || !strings.Contains(violations[0].Description, "2 rows with '") ||
		!strings.Contains(violations[0].RowsSQL, "WHERE ctid IN ('(") || len(*rebuilt) != len(want)-1 {
		t.Fatalf("made %q, found %+v", *rebuilt, violations)
	}
	if got := s.exec(t, name, violations[0].RowsSQL); got == "" {
		t.Errorf("%s shows nothing", violations[0].RowsSQL)
	}
	if _, left, err := Refresh(t.Context(), dial, d, true, violations); err != nil || len(left) != 1 {
		t.Errorf("with duplicates, left is %+v: %v", left, err)
	}

	// The run succeeds once the duplicates and misplaced rows are deleted.
	for _, f := range violations[1:] {
		s.exec(t, name, strings.Replace(f.RowsSQL, "SELECT ctid, *", "DELETE", 1))
	}
	s.exec(t, name, `SET enable_indexscan = off; SET enable_bitmapscan = off; DELETE FROM `+table+` WHERE n = 0`)
	m, rebuilt = newTestReindexer(s, name)
	if violations, err = m.Run(t.Context(), mustInspect(t, dial)); err != nil || len(violations) > 0 || len(*rebuilt) != len(want) {
		t.Fatalf("made %q: %+v, %v", *rebuilt, violations, err)
	}
	if refreshed, left, err := Refresh(t.Context(), dial, d, true, nil); err != nil || refreshed != 1 || len(left) > 0 {
		t.Errorf("refreshed %d, left %+v: %v", refreshed, left, err)
	}
	if d := mustInspect(t, dial); len(d.Mismatches) > 0 {
		t.Errorf("after all it finds %+v", d)
	}
	s.exec(t, name, "CREATE EXTENSION amcheck", `SELECT bt_index_check(indexrelid, true) FROM pg_index JOIN pg_class c ON c.oid = indexrelid WHERE relam = 403 AND relkind = 'i'`)
	if left := s.exec(t, name, `SELECT count(*) FROM pg_index WHERE NOT indisvalid`); left != "0" {
		t.Errorf("%s invalid indexes are left", left)
	}
}
