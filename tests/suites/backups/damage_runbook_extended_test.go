//go:build full && extended

package backups

import (
	"errors"
	"os"
	"regexp"
	"strings"
	"testing"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/manual"
	"pgha/tests/kit/safety"
)

func TestNoIntactReplica(t *testing.T) {
	r := sharedRig(t)
	defer r.withBackups(t)()
	r.Scenario(t, "writes after a failover to lost pages", r.mergeLostRows)
}

// The intact table twin receives the same writes as the damaged one.
func (r *testRig) mergeLostRows(t *testing.T) {
	former := r.AwaitHealthy(t).Leader
	damaged := clustertest.OtherDataNode(former)
	write := func(sql string) { r.Query(t, damaged, sql+"; "+strings.ReplaceAll(sql, "cold", "twin")) }
	write(`CREATE TABLE cold (id int PRIMARY KEY, body text) WITH (autovacuum_enabled = off);
		INSERT INTO cold SELECT i, md5(i::text) FROM generate_series(1, 19990) i`)
	r.MustRun(t, former, "doctor", "--data")
	write("INSERT INTO cold SELECT i, 'after the verification' FROM generate_series(19991, 20000) i")
	r.Query(t, former, "VACUUM (FREEZE, ANALYZE) cold")
	f, err := os.OpenFile(r.RelationFile(t, damaged, "cold"), os.O_WRONLY|os.O_SYNC, 0)
	clustertest.Must(t, err)
	_, err = f.WriteAt(make([]byte, 7*8192), 160*8192) // the last pages
	clustertest.Must(t, errors.Join(err, f.Close()))
	r.MustRun(t, former, "restart", "--yes", damaged) // empties shared_buffers
	r.MustRun(t, former, "backup", "now", "--full")   // has the damage
	r.MustFail(t, former, []string{"doctor", "--data"}, coldTable)
	r.failOverAndKeep(t, former, damaged)

	write("INSERT INTO cold SELECT i, md5(i::text) FROM generate_series(20001, 21000) i")
	write("UPDATE cold SET body = 'updated' WHERE id <= 300 OR id = 20500")
	write("DELETE FROM cold WHERE id BETWEEN 1000 AND 1020 OR id > 20990")
	r.MustRun(t, damaged, "config", "set", "--yes", "strict=on")
	book := r.openRunbook(t, damaged)
	book.shell(t, regexp.MustCompile(`pgha config set .*`).FindString(book.advice))
	book.restore(t, "LATEST", "EARLIER")
	if book.sql(t, "SELECT count(*) FROM LATEST.orders WHERE id = 20000") != "0" {
		t.Error("no lost row was overwritten, so the merge is not tested")
	}
	book.shell(t, runbookBlock(t, "--beside"))
	book.sql(t, runbookBlock(t, "DELETE FROM"))
	book.sql(t, runbookBlock(t, "NOT EXISTS"))
	book.sql(t, runbookBlock(t, "TRUNCATE"))
	r.MustRun(t, damaged, "recover", "data", "--yes")

	r.requireLeader(t, damaged)
	r.MustRun(t, damaged, "doctor", "--data")
	const differences = "SELECT count(*) FROM ((TABLE cold EXCEPT ALL TABLE twin) UNION ALL (TABLE twin EXCEPT ALL TABLE cold)) d"
	for _, host := range []string{former, damaged} {
		r.RelationFile(t, host, "cold") // waits for the replay
		r.CheckData(t, safety.LostCommits, host, differences, "0", "--node", host)
	}
	r.removeKeptData(t, former)
	book.sql(t, "DROP SCHEMA LATEST, EARLIER CASCADE; DROP TABLE cold, twin")
}

// runbook runs the blocks of "No intact replica" for the table cold.
type runbook struct {
	rig    *testRig
	host   string
	advice string   // from pgha recover data
	names  []string // each placeholder, and its value
}

func runbookBlock(t *testing.T, text string) string {
	t.Helper()
	return manual.Block(t, "runbooks/damaged-data.md", text)
}

func (r *testRig) openRunbook(t *testing.T, host string) *runbook {
	t.Helper()
	_, refusal := r.Pgha(timeoutCtx(t, waitTimeout), host, "recover", "data", "--yes")
	if refusal == nil {
		t.Fatal(api.RepairCommand + " has succeeded without an intact copy")
	}
	t.Log(refusal)
	_, advice, _ := strings.Cut(refusal.Error(), "nothing was changed")
	return &runbook{rig: r, host: host, advice: advice, names: []string{"orders", "cold", "shop", "app"}}
}

// restore runs the printed restores, and learns the name of each one's schema.
func (r *runbook) restore(t *testing.T, schemas ...string) {
	t.Helper()
	commands := regexp.MustCompile(`pgha restore --to (\S+).*`).FindAllStringSubmatch(r.advice, -1)
	if len(commands) != len(schemas) {
		t.Fatalf("got the commands %q, want one for each of %v", commands, schemas)
	}
	for i, schema := range schemas {
		mentions := regexp.MustCompile(`restored_\w+`).FindAllString(r.shell(t, commands[i][0]), -1)
		r.names = append(r.names, schema, mentions[len(mentions)-1])
	}
	r.names = append(r.names, "TARGET", commands[len(commands)-1][1])
}

func (r *runbook) sql(t *testing.T, text string) string {
	t.Helper()
	return r.rig.Query(t, r.host, strings.NewReplacer(r.names...).Replace(text))
}

// shell confirms each command of the script.
func (r *runbook) shell(t *testing.T, script string) string {
	t.Helper()
	prelude := `sudo() { "$@"; }; pgha() { [ "$1" = psql ] || [ "$2" = drop ] || set -- "$@" --yes; ` + bin + ` "$@"; }; `
	script = strings.NewReplacer(r.names...).Replace(script)
	out, err := r.rig.Host(r.host).Command(timeoutCtx(t, 3*waitTimeout), "sh", "-ec", prelude+script).CombinedOutput()
	t.Logf("%s\n%s", script, out)
	clustertest.Must(t, err)
	return string(out)
}
