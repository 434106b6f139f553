//go:build full

package backups

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/base/pgsession"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/testbed"
)

// TestRestoreTable drops the fixture's partitioned table, and restores it with the commands that pgha prints.
func TestRestoreTable(t *testing.T) {
	r := sharedRig(t)
	defer r.withBackups(t)()
	r.Step(t, "a dropped table", func(t *testing.T, w *testbed.Writer) {
		primary := r.AwaitHealthy(t).Leader
		replica := clustertest.OtherDataNode(primary)
		r.Fixture.Exec(t, "DROP TABLE orders CASCADE; DROP TYPE state")
		r.MustFail(t, "witness", []string{"restore", "--to", "latest", "--table", "orders", "--yes"}, "run it on n1 or n2")
		r.MustFail(t, primary, []string{"restore", "--to", "latest", "--table", "", "--yes"}, "needs the name of a table")
		r.MustFail(t, primary, []string{"restore", "--to", "latest", "--table", "orders", "-d", "typo", "--yes"}, `"typo" does not exist`)

		found := r.MustRun(t, replica, "restore", "find", "orders")
		r.runLastLine(t, primary, found, "--dry-run")
		database := found[strings.LastIndex(found, " -d "):] // another test drops orders in its own database
		restored := r.runLastLine(t, primary, "\n    pgha restore --table orders"+database, "--yes")
		for _, want := range []string{"Also created: type", "Left out: view", "Left out: publication"} {
			if !strings.Contains(restored, want) {
				t.Errorf("the output lacks %q", want)
			}
		}
		r.runLastLine(t, primary, restored, "-Xq")
		r.Fixture.Check(t, safety.WrongRestoredData, primary)
		r.MustFail(t, replica, []string{"psql", "--beside"}, "there is no temporary instance")
		r.RequireNoClientErrors(t, w)
	})
	r.Scenario(t, "a truncated table from the user's copy", func(t *testing.T) {
		primary := r.AwaitHealthy(t).Leader
		r.Query(t, primary, "CREATE TABLE notes AS SELECT generate_series(1, 100) id")
		r.Query(t, primary, "CREATE TABLE tariffs (id int PRIMARY KEY, cents int); INSERT INTO tariffs SELECT id, id FROM notes")
		r.Query(t, primary, "TRUNCATE notes; INSERT INTO notes VALUES (7); UPDATE tariffs SET cents = 0")
		r.Query(t, primary, "UPDATE tariffs SET cents = 1001 WHERE id = 1; INSERT INTO tariffs VALUES (101, 10000)")
		var found api.Drops
		clustertest.Decode(t, r.MustRun(t, primary, "restore", "find", "public.notes", "--json"), &found)
		if len(found.Drops) != 1 {
			t.Fatalf("found %+v", found)
		}
		to := found.Drops[0].Before.Format(time.RFC3339Nano)
		r.MustRun(t, primary, "restore", "--to", to, "--beside")
		var table api.RestoredTable
		clustertest.Decode(t, r.MustRun(t, primary, "restore", "--to", to, "--table", "notes", "--yes", "--json"), &table)
		r.CheckData(t, safety.WrongRestoredData, primary, "SELECT sum(id) FROM "+table.Into, "5050")
		r.CheckData(t, safety.LostCommits, primary, "TABLE notes", "7")
		r.undoUpdate(t, primary)

		for _, host := range []string{"n1", "n2"} {
			r.CheckData(t, safety.WrongRestoredData, host, "SELECT sum(id) FROM notes", "5050", "--beside")
		}
		r.MustFail(t, "witness", []string{"psql", "--beside"}, "witness")
		if dir, err := os.Stat(r.Host(primary).Path("/run/pgha/relay")); err != nil || dir.Mode().Perm() != 0o700 {
			t.Errorf("the relay's socket is not private: %v, %v", dir, err)
		}
		var trapped api.RestoredTable
		clustertest.Decode(t, r.MustRun(t, primary, "restore", "--to", to, "--table", "traps.plain", "--yes", "--json"), &trapped)
		r.Fixture.Exec(t, "DROP SCHEMA "+strings.TrimSuffix(trapped.Into, ".plain")+" CASCADE")
		r.Fixture.Check(t, safety.WrongRestoredData, primary)
		r.Fixture.Check(t, safety.WrongRestoredData, primary, "--beside")
		r.MustRun(t, primary, "restore", "drop")
		r.Query(t, primary, "DROP TABLE notes; DROP SCHEMA "+strings.TrimSuffix(table.Into, ".notes")+" CASCADE")
	})
}

// undoUpdate follows the printed commands after the wrong UPDATE of tariffs. The copy of that moment exists already.
func (r *testRig) undoUpdate(t *testing.T, primary string) {
	t.Helper()
	upTo := func(output, word string) string {
		t.Helper()
		line := regexp.MustCompile(`(?s)^.*?` + word + `[^\n]*`).FindString(output)
		if line == "" {
			t.Fatalf("no %q in:\n%s", word, output)
		}
		return line
	}
	found := r.MustRun(t, primary, "restore", "find", "tariffs")
	restored := r.runLastLine(t, primary, upTo(found, "100 rows updated.*?--transaction"), "--yes")
	t.Log(r.runLastLine(t, primary, upTo(restored, "pgha-compare"), "-X"))
	r.runLastLine(t, primary, upTo(restored, "pgha-undo-update"), "-X")
	r.CheckData(t, safety.WrongRestoredData, primary, "SELECT sum(cents) FROM tariffs", "16050")
	r.runLastLine(t, primary, restored, "-X")
	r.Query(t, primary, "DROP TABLE tariffs")
}

// runLastLine pastes the command at the end of pgha's output into a shell.
func (r *testRig) runLastLine(t *testing.T, host, output, flag string) string {
	t.Helper()
	t.Log(output)
	commands := strings.Split(output, "\n    pgha ")
	args := commands[len(commands)-1]
	// The options disable the short timeouts of the fixture's database.
	line := `TMPDIR="$1" PGOPTIONS="$2" "$0" ` + strings.TrimSpace(args) + " " + flag
	out, err := r.Host(host).Run(timeoutCtx(t, waitTimeout), "/bin/sh", "-c", line, bin, t.TempDir(), pgsession.Options(0))
	clustertest.Must(t, err)
	return out
}
