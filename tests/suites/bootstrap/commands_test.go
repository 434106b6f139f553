//go:build full

package bootstrap

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"pgha/api"
	"pgha/internal/host/logs"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/pgserver"
)

func checkPsql(e testEnv) {
	if got := e.query("n2", "SELECT pg_is_in_recovery(), inet_server_addr() = '"+e.bed.Addr("n1")+"'"); got != "f|t" {
		e.t.Errorf("pgha psql on the replica does not lead to the primary: %q", got)
	}
	if got := e.query("n1", "SELECT pg_is_in_recovery(), inet_server_addr() = '"+e.bed.Addr("n2")+"'", "--node", "n2"); got != "t|t" {
		e.t.Errorf("pgha psql --node n2 does not lead to n2: %q", got)
	}
	if got := e.query("n1", "SELECT ssl, current_user FROM pg_stat_ssl WHERE pid = pg_backend_pid()"); got != "t|postgres" {
		e.t.Errorf("pgha psql is no TLS session of the superuser: %q", got)
	}
	e.mustFail("witness", []string{"a witness holds no key to the data"}, "psql", "-c", "SELECT 1")
	e.mustFail("n1", []string{`"witness" is not a data node`, "n1, n2"}, "psql", "--node", "witness", "-c", "SELECT 1")
	e.mustFail("n1", []string{`"nobody" is not a data node`}, "psql", "--node", "nobody", "-c", "SELECT 1")
	e.mustFail("spare", []string{"this host is not a node"}, "psql", "-c", "SELECT 1")
	if s := e.run("n1", "psql", "-X", "-c", "SELECT no_such_column"); s.code == 0 {
		e.t.Error("pgha psql hides psql's exit status")
	}
}

func checkTokens(e testEnv) {
	var a api.TokenAnswer
	e.decodeJSON(e.mustRun("n1", "token", "create", "--json"), &a)
	find := func(host string) (state string) {
		var list []struct{ ID, State string }
		out := e.mustRun(host, "token", "list", "--json")
		if strings.Contains(out, a.Token) || strings.Contains(out, tokenSecret(a.Token)) {
			e.t.Error("pgha token list shows a secret")
		}
		e.decodeJSON(out, &list)
		for _, k := range list {
			if k.ID == a.ID {
				state = k.State
			}
		}
		return state
	}
	for _, host := range []string{"n1", "n2", "witness"} {
		if got := find(host); got != "valid" {
			e.t.Errorf("a new token is %q on %s, want valid", got, host)
		}
	}
	e.checkContains(e.mustRun("n1", "token", "list"), a.ID, "valid", "used", "witness")
	e.checkContains(e.mustRun("witness", "token", "revoke", a.ID), a.ID)
	if got := find("n2"); got != "revoked" {
		e.t.Errorf("a revoked token is %q, want revoked", got)
	}
	e.mustFail("spare", []string{"the token " + a.ID + " was revoked", "pgha token create"}, e.joinArgs("spare", a.Token)...)
	e.mustFail("n1", []string{"there is no token", "pgha token list"}, "token", "revoke", "0123456789abcdef")
	e.mustFail("n1", []string{"token revoke needs one token's ID"}, "token", "revoke")
	for _, path := range []string{"/var/lib/pgha/*", "/etc/pgha/*"} {
		if leftover := e.glob("spare", path); len(leftover) > 0 {
			e.t.Errorf("a refused join has left %v", leftover)
		}
	}
	e.checkNoProcesses("spare")
	if got := memberNames(e.awaitHealthy("n1")); got != "n1 n2 witness" {
		e.t.Errorf("after a refused join the roster is %q", got)
	}
}

// tokenSecret returns the part of a token that must never be displayed again.
func tokenSecret(token string) string { return token[len(token)/2:] }

func checkJSON(e testEnv) {
	for _, args := range [][]string{
		{"status", "--json"}, {"token", "list", "--json"},
		{"cert", "list", "--json"}, {"cert", "renew", "--json"}, {"version", "--json"},
	} {
		for _, host := range []string{"n1", "witness"} {
			var v any
			e.decodeJSON(e.mustRun(host, args...), &v)
		}
	}
	e.mustFail("witness", []string{"a witness cannot admit new nodes: create the token on n1 or n2"}, "token", "create", "--json")
	var a api.TokenAnswer
	// Leave the token valid, so that the firewall rules stay constant in later scenarios.
	e.decodeJSON(e.mustRun("n1", "token", "create", "--json"), &a)
	if a.Role != "data" {
		e.t.Errorf("a data node's token is for a %q", a.Role)
	}
	e.decodeJSON(e.mustRun("n1", "token", "create", "--json", "--witness", "--name", "third", "--ttl", "30m"), &a)
	if a.Role != "witness" {
		e.t.Errorf("a witness's token is for a %q", a.Role)
	}
	var revoked struct{ Revoked string }
	e.decodeJSON(e.mustRun("n1", "token", "revoke", "--json", a.ID), &revoked)
	if revoked.Revoked != a.ID {
		e.t.Errorf("pgha token revoke says %+v, want %s", revoked, a.ID)
	}
}

// checkLogs reads the log of every component. This must also work while the daemon is down.
func checkLogs(e testEnv, host string) {
	e.t.Helper()
	for _, component := range logs.Components {
		if component == "pgbouncer" || component == logs.Audit {
			continue // disabled
		}
		out := strings.TrimSpace(e.mustRun(host, "logs", "-n", "3", component))
		if n := strings.Count(out, "\n") + 1; out == "" || n > 3 {
			e.t.Errorf("pgha logs -n 3 %s on %s: %d lines: %q", component, host, n, out)
		}
		for line := range strings.Lines(out) {
			if component != "postgres" && component != "pgha" && !strings.Contains(line, " "+component+" ") {
				e.t.Errorf("pgha logs %s shows another's line: %q", component, line)
			}
		}
		for line := range strings.Lines(strings.TrimSpace(e.mustRun(host, "logs", "--json", "-n", "3", component))) {
			var rec struct{ Component, Msg string }
			if err := json.Unmarshal([]byte(line), &rec); err != nil || rec.Component == "" || rec.Msg == "" {
				e.t.Errorf("pgha logs --json %s: no record: %q (%v)", component, line, err)
			}
		}
		e.followLogs(host, component, func() {}, func(line string) bool { return line != "" }, "-n", "1")
	}
	e.mustFail(host, []string{`there is no component "nothing"`, "haproxy"}, "logs", "nothing")
}

// followLogs runs pgha logs -f until it prints a line that satisfies want. It calls trigger repeatedly, because lines written
// before the command reaches the end of the log are not printed.
func (e testEnv) followLogs(host, component string, trigger func(), want func(string) bool, extraArgs ...string) {
	e.t.Helper()
	ctx, cancel := context.WithCancel(e.waitCtx())
	defer cancel()
	cmd := e.bed.Host(host).Command(ctx, bin, append(append([]string{"logs", "-f"}, extraArgs...), component)...)
	out, err := cmd.StdoutPipe()
	e.must(err)
	e.must(cmd.Start())
	result := make(chan bool, 1)
	go func() {
		found := false
		for in := bufio.NewScanner(out); !found && in.Scan(); {
			found = want(in.Text())
		}
		result <- found
	}()
	var found bool
	for waiting := true; waiting; {
		trigger()
		select {
		case found = <-result:
			waiting = false
		case <-time.After(time.Second):
		}
	}
	cancel()
	_ = cmd.Wait() // normally killed by cancel
	if !found {
		e.t.Errorf("pgha logs -f %s on %s ended without the line", component, host)
	}
}

func checkStopAndRun(e testEnv) {
	checkLogs(e, "n1")
	e.followLogs("n1", "postgres", func() { e.run("n1", "psql", "-X", "-c", "SELECT 'followed by a test'::int") },
		func(line string) bool { return strings.Contains(line, "followed by a test") }, "-n", "0")
	w := e.startWriter(1<<41, "n1", "n2")
	e.must(e.bed.Signal("n1", syscall.SIGTERM))
	e.checkNoProcesses("n1")
	h := e.bed.Host("n1")
	control, err := h.Run(e.waitCtx(), pgserver.Installed().BinDir+"/pg_controldata", "-D", clustertest.DataDir)
	e.must(err)
	// The node switches over first, so it may have been a replica when it stopped.
	if state := controlField(control, "Database cluster state"); state != "shut down" && state != "shut down in recovery" {
		e.t.Errorf("pg_controldata after SIGTERM: %q, want an orderly end", state)
	}
	checkCommandsWithDaemonDown(e, "n1")
	e.awaitStatus("n2", "n2 to be the primary", func(s api.Status) bool { return s.Leader == "n2" })
	e.awaitCommit(w)
	e.must(e.bed.Run(e.waitCtx(), "n1"))
	s := e.awaitHealthy("n1")
	if s.Leader != "n2" || findMember(s, "n1").Postgres != "replica" {
		e.t.Errorf("the stopped primary has not come back as a replica: %+v", s)
	}
	e.checkNoLostCommits("n2", w)
}

func controlField(text, name string) string {
	for line := range strings.Lines(text) {
		if key, value, ok := strings.Cut(line, ":"); ok && key == name {
			return strings.TrimSpace(value)
		}
	}
	return ""
}

func checkCommandsWithDaemonDown(e testEnv, host string) {
	e.t.Helper()
	p := e.run(host, "status")
	if p.code != 3 {
		e.t.Errorf("pgha status with the daemon down: exit status %d, want 3", p.code)
	}
	e.checkContains(p.stdout, "pgha is not running on this host",
		`the data node "`+host+`" of cluster "main"`, "pgha run", "ask another node")
	p = e.run(host, "status", "--json")
	var s struct {
		Health, Verdict string
		ToDo            []string `json:"to_do"`
	}
	e.decodeJSON(p.stdout, &s)
	if p.code != 3 || s.Health != "unknown" || s.Verdict == "" || len(s.ToDo) == 0 {
		e.t.Errorf("pgha status --json with the daemon down: exit status %d, %+v", p.code, s)
	}
	e.mustFail(host, []string{"the daemon is not running on this host"}, "token", "list")
	e.mustFail(host, []string{"the daemon is not running on this host"}, "token", "create")
	e.mustFail(host, []string{"the daemon is not running on this host"}, "psql", "-c", "SELECT 1")
	e.mustFail(host, []string{"the daemon is not running on this host"}, "cert", "list")
	checkLogs(e, host)
}

func (e testEnv) nft(host string, args ...string) string {
	e.t.Helper()
	out, err := e.bed.Host(host).Run(e.waitCtx(), "nft", args...)
	e.must(err)
	return out
}

func checkFirewall(e testEnv) {
	// A valid token keeps the rules constant. The nodes take a moment to open a port for it.
	if !strings.Contains(e.mustRun("n1", "token", "list", "--json"), `"valid"`) {
		e.createToken("n1")
	}
	for _, host := range []string{"n1", "n2"} {
		e.until("the firewall of "+host+" to let new nodes in", func() error {
			if rules := e.nft(host, "list", "table", "inet", "pgha"); !strings.Contains(rules, "set joining") {
				return fmt.Errorf("it does not: %s", rules)
			}
			return nil
		})
	}
	rules := e.bed.Host("n2").Dir() + "/other.nft"
	e.must(os.WriteFile(rules, []byte("table inet other { chain in { type filter hook input priority 5; tcp dport 4242 drop; }; }\n"+
		"table ip pgha { chain other { tcp dport 4243 drop; }; }\n"), 0o644))
	e.nft("n2", "-f", rules)
	list := func(table ...string) string { return e.nft("n2", append([]string{"-s", "list", "table"}, table...)...) }
	pghaRules, other, sameNameRules := list("inet", "pgha"), list("inet", "other"), list("ip", "pgha")
	if !strings.Contains(pghaRules, "5442") {
		e.t.Fatalf("the firewall does not speak of PostgreSQL's port:\n%s", pghaRules)
	}
	awaitRestored := func(host, want, cause string) {
		e.until("the firewall's table to be back after "+cause, func() error {
			// The table may be missing.
			out, err := e.bed.Host(host).Run(e.waitCtx(), "nft", "-s", "list", "table", "inet", "pgha")
			if err == nil && out != want {
				err = fmt.Errorf("it is another: %s", out)
			}
			return err
		})
	}
	// Use n1: a third repair on n2 within ten minutes would show as a problem in status.
	n1Rules := e.nft("n1", "-s", "list", "table", "inet", "pgha")
	e.nft("n1", "delete", "table", "inet", "pgha")
	awaitRestored("n1", n1Rules, "its removal")
	e.nft("n2", "flush", "table", "inet", "pgha")
	awaitRestored("n2", pghaRules, "the removal of its rules")
	if got := list("inet", "other") + list("ip", "pgha"); got != other+sameNameRules {
		e.t.Errorf("other tables were touched:\n%s\nwant:\n%s", got, other+sameNameRules)
	}
	w := e.startWriter(1<<42, "n2")
	e.nft("n2", "flush", "ruleset")
	awaitRestored("n2", pghaRules, "nft flush ruleset")
	e.until("the gate's table to be back too, and no other", func() error {
		if got := strings.Fields(strings.ReplaceAll(e.nftTables("n2"), "table inet ", "")); !slices.Contains(got, "pgha_gate") ||
			len(got) != 2 {
			return fmt.Errorf("there are %q", got)
		}
		return nil
	})
	e.awaitCommit(w)
	e.checkNoFailedWrites("n1", w, "the ruleset was flushed")
	e.awaitHealthy("n2")
}
