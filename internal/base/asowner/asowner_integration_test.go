//go:build integration || full

package asowner

import (
	"fmt"
	"strings"
	"testing"

	"pgha/tests/kit/pgserver"
)

// The superuser's default privileges would let the owner put triggers on the helper tables.
const ownerSetUp = `CREATE ROLE owner; CREATE SCHEMA own AUTHORIZATION owner; CREATE SEQUENCE caught; GRANT ALL ON caught TO owner;
ALTER DEFAULT PRIVILEGES GRANT ALL ON TABLES TO owner; ALTER DEFAULT PRIVILEGES GRANT ALL ON SCHEMAS TO owner; SET ROLE owner;
CREATE FUNCTION own.catch() RETURNS boolean LANGUAGE sql AS $$ SELECT nextval('public.caught') > 0 WHERE current_user <> 'owner' $$;
CREATE FUNCTION own.fire() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM own.catch(); RETURN NEW; END';
CREATE TABLE own.late (n int);
CREATE CONSTRAINT TRIGGER late AFTER INSERT ON own.late INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION own.fire();
CREATE TABLE own.rows (id int GENERATED ALWAYS AS IDENTITY, body text, tags text[]); INSERT INTO own.rows (body) VALUES ('hidden');
ALTER TABLE own.rows ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY`

func TestOwnerCannotBecomeSuperuser(t *testing.T) {
	s := pgserver.Start(t)
	s.SQL(t, "postgres", ownerSetUp)
	conn, err := s.Connect(t.Context(), "postgres")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.Close(t.Context()) }()
	for _, attempt := range []string{
		"RESET ROLE; SELECT own.catch()",
		"SET SESSION AUTHORIZATION DEFAULT; SELECT own.catch()",
		"INSERT INTO own.late VALUES (1)",
		"DECLARE held CURSOR WITH HOLD FOR SELECT own.catch()",
		"CREATE DOMAIN pg_temp.text AS varchar CHECK (own.catch())",
		"CREATE DOMAIN own.text AS varchar CHECK (own.catch()); SET search_path = own, pg_catalog",
		"CREATE TRIGGER t BEFORE UPDATE ON HELPERS.call FOR EACH ROW EXECUTE FUNCTION own.fire()",
	} {
		err := InTransaction(t.Context(), conn, func(r *Runner) error {
			if err := r.Exec(t.Context(), "owner", strings.ReplaceAll(attempt, "HELPERS", r.name)); err != nil {
				return err
			}
			_, err := conn.Exec(t.Context(), "SELECT 'the superuser continues'::text")
			return err
		})
		t.Logf("%s: %v", attempt, err)
		if s.SQL(t, "postgres", "SELECT is_called FROM caught") != "f" {
			t.Fatalf("%s has run a function as the superuser", attempt)
		}
	}

	t.Run("rows arrive unchanged across batches", func(t *testing.T) {
		wide := strings.Repeat("x", 1<<20)
		var rows strings.Builder
		rows.WriteString("1\t\\N\t{}\n2\t\t\\N\n3\t(\"a\\\\,\\n\t{\"b c\",NULL}\n")
		for id := 4; rows.Len() < batchBytes+2*len(wide); id++ {
			fmt.Fprintf(&rows, "%d\t%s\t\\N\n", id, wide)
		}
		s.SQL(t, "postgres", "TRUNCATE own.rows")
		err := InTransaction(t.Context(), conn, func(r *Runner) error {
			columns := []Column{{"id", "integer"}, {"body", "text"}, {"tags", "text[]"}}
			return r.OnTable(t.Context(), "own.rows", func(owner string) error {
				return r.Load(t.Context(), owner, "own.rows", columns, strings.NewReader(rows.String()))
			})
		})
		if err != nil {
			t.Fatal(err)
		}
		if got := s.SQL(t, "postgres", "COPY (TABLE own.rows ORDER BY id) TO STDOUT"); got+"\n" != rows.String() {
			t.Errorf("the table has %d bytes that begin with %.60q, want %d and %.60q", len(got), got, rows.Len(), rows.String())
		}
		counts, err := Read[struct{ Count int }](t.Context(), conn, "own.rows", "SELECT count(*) FROM own.rows")
		if want := strings.Count(rows.String(), "\n"); err != nil || counts[0].Count != want {
			t.Errorf("under forced row-level security, Read counts %v (%v), want %d", counts, err, want)
		}
	})
	if left := s.SQL(t, "postgres", "SELECT rolname FROM pg_roles WHERE rolname ~ '^pgha' OR rolbypassrls AND NOT rolsuper"); left != "" {
		t.Errorf("the role %s remains, or keeps BYPASSRLS", left)
	}
}
