//go:build full

package applications

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"pgha/api"
	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
	"pgha/tests/kit/manual"
	"pgha/tests/kit/safety"
	"pgha/tests/kit/testbed"
)

// testLogicalReplication runs every command in docs/guides/logical-replication.md. Consumers must miss no change across a switchover and
// a failover.
func testLogicalReplication(t *testing.T, c *clustertest.Cluster) {
	m := readManual(t, c)
	for _, command := range []string{"pgha config set --restart", "pgha psql -d app -c \"CREATE ROLE", "pgha psql -d app -c \"GRANT",
		"pgha psql -d app -c \"CREATE PUBLICATION",
		"pgha psql -c \"CREATE ROLE barman", "pgha config set --yes"} {
		m.run(t, "n1", command)
	}
	// pgha sets this timeout itself, but possibly only after the role's first session has started.
	m.sql(t, "n1", "pgha psql -d app", "ALTER ROLE cdc SET wal_sender_timeout = '1min'")
	m.run(t, "witness", "pg_recvlogical", "--create-slot")
	changes, stop := m.start(t, "pg_recvlogical", "--start")
	startSubscriber(t, m)
	m.run(t, "witness", `psql -c "CREATE SUBSCRIPTION`)
	m.run(t, "witness", "pg_basebackup")
	m.run(t, "witness", "mkdir wal")
	_, stopWAL := m.start(t, "pg_receivewal")
	allowOutputPlugin(t, m)
	if unused := m.unusedCommands(); len(unused) > 0 {
		t.Errorf("nobody has tried what the manual says: %q", unused)
	}
	awaitSlots(t, m, clustertest.OtherDataNode(c.AwaitHealthy(t).Leader), "changes", "warehouse")

	checkSlotNameConflicts(t, c)

	first := len(c.Writes)
	c.UnderWrites(t, func(t *testing.T, w *testbed.Writer) {
		signal := func(sig syscall.Signal) {
			t.Helper()
			reader := func(p lab.Proc) bool { return p.Comm == "pg_recvlogical" }
			if n, err := c.Host("witness").SignalAll(reader, sig); err != nil || n != 1 {
				t.Fatalf("%s to %d readers: %v", sig, n, err)
			}
		}
		signal(syscall.SIGSTOP) // a stalled consumer with a backlog must not block the switchover
		c.MustRun(t, "n1", "psql", "-d", "app", "-Xqc", "CREATE TABLE bulk AS SELECT repeat('x', 1000) FROM generate_series(1, 20000); DROP TABLE bulk")
		awaitRow(t, m, c.AwaitHealthy(t).Leader, "a reader that takes nothing",
			"SELECT 1 FROM pg_stat_activity WHERE wait_event = 'WalSenderWriteData'")
		c.MustRun(t, "n1", "switchover")
		signal(syscall.SIGCONT)
		c.RequireShortOutage(t, w)
	})
	c.UnderWrites(t, func(t *testing.T, w *testbed.Writer) {
		lost := c.AwaitHealthy(t).Leader
		awaitSlots(t, m, clustertest.OtherDataNode(lost), "changes", "warehouse")
		c.BlockReplay(t, clustertest.OtherDataNode(lost))
		c.AwaitCommit(t, w)
		if err := c.PowerOff(lost); err != nil {
			t.Fatal(err)
		}
		c.AwaitStatus(t, clustertest.OtherDataNode(lost), "another primary",
			func(s api.Status) bool { return s.Leader == clustertest.OtherDataNode(lost) })
		c.RequireShortOutage(t, w)
		if err := c.PowerOn(clustertest.Within(t, clustertest.Timeout), lost); err != nil {
			t.Fatal(err)
		}
	})
	changes.checkChanges(t, c.Writes[first:])
	awaitSubscriberRows(t, m, c.Writes[first:])
	m.sql(t, "witness", "psql", "DROP SUBSCRIPTION warehouse")
	primary := c.AwaitHealthy(t).Leader
	awaitRow(t, m, primary, "barman's WAL to flow again", "SELECT 1 FROM pg_replication_slots WHERE slot_name = 'barman' AND active")

	stop()
	stopWAL()
	c.MustRun(t, "n1", "config", "unset", "--yes", "hba", "slots", "postgresql.wal_level")
	awaitRow(t, m, primary, "readers to have gone", "SELECT 1 WHERE NOT EXISTS (SELECT FROM pg_replication_slots WHERE slot_name IN ('barman', 'changes') AND active)")
	m.sql(t, "n1", "pgha psql", "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name IN ('barman', 'changes')")
	// The replica's copies must be dropped too, and the slots must not be recreated.
	for _, n := range []string{clustertest.OtherDataNode(primary), primary} {
		awaitRow(t, m, n, "no slot of a client", "SELECT 1 WHERE NOT EXISTS (SELECT FROM pg_replication_slots WHERE slot_name IN ('barman', 'changes', 'warehouse'))")
	}
	m.sql(t, "n1", "pgha psql -d app", "DROP PUBLICATION warehouse; DROP OWNED BY cdc; DROP ROLE cdc, barman")
}

// checkSlotNameConflicts checks that a node and a client cannot share a replication slot name.
func checkSlotNameConflicts(t *testing.T, c *clustertest.Cluster) {
	t.Helper()
	if err := c.AddHosts(clustertest.Within(t, clustertest.Timeout), "n3"); err != nil {
		t.Fatal(err)
	}
	var token api.TokenAnswer
	clustertest.Decode(t, c.MustRun(t, "n1", "token", "create", "--json"), &token)
	c.MustFail(t, "n3", []string{"join", "--no-service", "--yes", "--name", "changes", "--address", c.Addr("n3"), token.Token},
		"a client has the replication slot changes", "--name")
	if _, err := c.Host("n3").Run(clustertest.Within(t, clustertest.Timeout), "test", "!", "-e", "/var/lib/pgha/state.json"); err != nil {
		t.Errorf("a join that was refused has left its state: %v", err)
	}
	c.MustRun(t, "n1", "token", "revoke", token.ID)

	primary := c.AwaitHealthy(t).Leader
	c.MustRun(t, "n1", "psql", "-c", "SELECT pg_create_logical_replication_slot('"+primary+"', 'pgoutput')")
	s := c.AwaitStatus(t, "witness", "a client's slot by a node's name", func(s api.Status) bool {
		return s.Health == api.Degraded && findToDo(s, "a client made the logical slot "+primary) != ""
	})
	_, remedy, _ := strings.Cut(findToDo(s, "a client made"), "drop it: pgha ")
	if _, err := c.Host(primary).Run(clustertest.Within(t, clustertest.Timeout), "sh", "-c", bin+" "+remedy); err != nil {
		t.Fatal(err)
	}
	c.AwaitHealthy(t)
}

// manualPage holds the commands of a documentation page and tracks which have been run.
type manualPage struct {
	c        *clustertest.Cluster
	dir      string // the clients' working directory, shared by all hosts
	lines    []string
	executed map[string]bool
}

func readManual(t *testing.T, c *clustertest.Cluster) *manualPage {
	t.Helper()
	m := &manualPage{c: c, executed: map[string]bool{}}
	// TestOtherPrograms runs the other commands of Barman's page.
	for _, block := range append(manual.Blocks("logical-replication"), manual.Block(t, "barman", "CREATE ROLE barman")) {
		for line := range strings.Lines(block) {
			m.lines = append(m.lines, strings.TrimSpace(line))
		}
	}
	m.lines = slices.DeleteFunc(m.lines, func(line string) bool { return line == "" })
	var err error
	ca := c.MustRun(t, "n1", "cert", "ca")
	if m.dir, err = os.MkdirTemp("", "pgha-clients-"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(m.dir); err != nil {
			t.Error(err)
		}
	})
	// A subscriber's PostgreSQL reads it too.
	if err := errors.Join(os.Chmod(m.dir, 0o777), os.WriteFile(filepath.Join(m.dir, "ca.crt"), []byte(ca), 0o644)); err != nil {
		t.Fatal(err)
	}
	return m
}

// command finds the documented command that starts with words[0] and contains the other words, and adapts it to this cluster.
func (m *manualPage) command(t *testing.T, host string, words ...string) *exec.Cmd {
	t.Helper()
	i := slices.IndexFunc(m.lines, func(l string) bool {
		return strings.HasPrefix(l, words[0]) && !slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(l, w) })
	})
	if i < 0 {
		t.Fatalf("the manual has no command %q", words)
	}
	m.executed[m.lines[i]] = true
	line := strings.NewReplacer("10.0.0.11", m.c.Addr("n1"), "10.0.0.12", m.c.Addr("n2"),
		"/etc/ssl/certs/app-ca.crt", m.dir+"/ca.crt").Replace(m.lines[i])
	return m.shell(clustertest.Within(t, 5*clustertest.Timeout), host, "exec "+line)
}

func (m *manualPage) run(t *testing.T, host string, words ...string) {
	t.Helper()
	if out, err := m.command(t, host, words...).CombinedOutput(); err != nil {
		t.Fatalf("%q: %v: %s", words, err, out)
	}
}

func (m *manualPage) unusedCommands() []string {
	return slices.DeleteFunc(slices.Clone(m.lines), func(l string) bool { return m.executed[l] })
}

// shell returns a command that runs line with pgha and the PostgreSQL tools in PATH.
func (m *manualPage) shell(ctx context.Context, host, line string) *exec.Cmd {
	const env = `PATH=%s:$(ls -d /usr/lib/postgresql/*/bin | tail -n 1):$PATH PGPASSWORD=secret PGHOST=%[2]s PGUSER=postgres; export PATH PGPASSWORD PGHOST PGUSER; cd %[2]s 2>/dev/null; `
	return m.c.Host(host).Command(ctx, "/bin/sh", "-c", fmt.Sprintf(env, filepath.Dir(bin), m.dir)+line)
}

func (m *manualPage) sql(t *testing.T, host, program, statement string) string {
	t.Helper()
	out, err := m.shell(clustertest.Within(t, clustertest.Timeout), host,
		program+` -XAtq -v ON_ERROR_STOP=1 -c "`+statement+`"`).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v: %s", statement, err, out)
	}
	return strings.TrimSpace(string(out))
}

// start runs a documented command in the background. The returned function stops it with SIGINT.
func (m *manualPage) start(t *testing.T, words ...string) (*outputBuffer, func()) {
	t.Helper()
	cmd, out := m.command(t, "witness", words...), &outputBuffer{}
	cmd.Stdout, cmd.Stderr = out, out
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	exited := make(chan struct{})
	go func() {
		defer close(exited)
		_ = cmd.Wait() // only the output matters
	}()
	stop := sync.OnceFunc(func() {
		_ = m.c.Host("witness").Signal(cmd, syscall.SIGINT) // it may have exited already
		select {
		case <-exited:
		case <-time.After(clustertest.Timeout):
			t.Errorf("%q does not end", words)
			_ = cmd.Process.Kill()
		}
	})
	t.Cleanup(stop)
	return out, stop
}

// outputBuffer collects a program's output. It is safe for concurrent use.
type outputBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (o *outputBuffer) Write(p []byte) (int, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.buf.Write(p)
}

func (o *outputBuffer) String() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.buf.String()
}

var insertRE = regexp.MustCompile(`(?m)^table public\.t: INSERT: id\[bigint\]:(\d+) `)

// positions maps each row ID to the index of its first appearance.
func (o *outputBuffer) positions() map[int64]int {
	first := map[int64]int{}
	for i, m := range insertRE.FindAllStringSubmatch(o.String(), -1) {
		id, err := strconv.ParseInt(m[1], 10, 64)
		if _, seen := first[id]; err == nil && !seen {
			first[id] = i
		}
	}
	return first
}

// checkChanges checks that every acknowledged write appears, and that it follows all writes acknowledged before it was sent.
func (o *outputBuffer) checkChanges(t *testing.T, writes []testbed.Write) {
	t.Helper()
	acked := slices.DeleteFunc(slices.Clone(writes), func(w testbed.Write) bool { return w.Err != nil })
	var positions map[int64]int
	err := testbed.Until(clustertest.Within(t, clustertest.Timeout), "every change to arrive", func() error {
		positions = o.positions()
		for _, w := range acked {
			if _, ok := positions[w.ID]; !ok {
				return fmt.Errorf("%d is missing of %d writes; %d rows have come", w.ID, len(acked), len(positions))
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	sent := slices.Clone(acked)
	slices.SortFunc(sent, func(a, b testbed.Write) int { return a.Sent.Compare(b.Sent) })
	slices.SortFunc(acked, func(a, b testbed.Write) int { return a.At.Compare(b.At) })
	maxPos, next := -1, 0 // maxPos covers the writes acknowledged before w was sent
	for _, w := range sent {
		for ; next < len(acked) && acked[next].At.Before(w.Sent); next++ {
			maxPos = max(maxPos, positions[acked[next].ID])
		}
		if positions[w.ID] < maxPos {
			safety.WrongHistory.Fatalf(t, "row %d came before one that was acknowledged earlier", w.ID)
		}
	}
	t.Logf("%d changes came, in order", len(acked))
}

// startSubscriber starts a separate PostgreSQL on the witness's host and creates the subscribed table.
func startSubscriber(t *testing.T, m *manualPage) {
	t.Helper()
	script := fmt.Sprintf(`set -e
PATH=$(ls -d /usr/lib/postgresql/*/bin | tail -n 1):$PATH
initdb -D %[1]s/data >/dev/null
pg_ctl -D %[1]s/data -w -s -l %[1]s/log -o "-c listen_addresses= -k %[1]s" start
psql -h %[1]s -X -q -c "CREATE TABLE t (id bigint PRIMARY KEY, at timestamptz)"`, m.dir)
	host := m.c.Host("witness")
	if _, err := host.RunAs(clustertest.Within(t, clustertest.Timeout), "postgres", "/bin/sh", "-c", script); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		stop := fmt.Sprintf("$(ls -d /usr/lib/postgresql/*/bin | tail -n 1)/pg_ctl -D %s/data -w -m immediate stop", m.dir)
		if _, err := host.RunAs(context.Background(), "postgres", "/bin/sh", "-c", stop); err != nil {
			t.Error(err)
		}
	})
}

// awaitSubscriberRows waits until the subscriber has every acknowledged write. It may have an extra row that the lost primary
// sent before the replica received it.
func awaitSubscriberRows(t *testing.T, m *manualPage, writes []testbed.Write) {
	t.Helper()
	err := testbed.Until(clustertest.Within(t, clustertest.Timeout), "the subscriber to have all rows", func() error {
		rows := map[string]bool{}
		for id := range strings.Lines(m.sql(t, "witness", "psql", "SELECT id FROM t")) {
			rows[strings.TrimSpace(id)] = true
		}
		for _, id := range testbed.Acked(writes) {
			if !rows[strconv.FormatInt(id, 10)] {
				return fmt.Errorf("it lacks %d, and has %d rows", id, len(rows))
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// awaitSlots waits until the named slots are usable on host.
func awaitSlots(t *testing.T, m *manualPage, host string, names ...string) {
	t.Helper()
	list := "'" + strings.Join(names, "', '") + "'"
	awaitRow(t, m, host, "the slots "+list,
		fmt.Sprintf("SELECT 1 FROM pg_replication_slots WHERE slot_name IN (%s) AND wal_status <> 'lost' HAVING count(*) = %d", list, len(names)))
}

// awaitRow waits until query returns a row on host, tolerating restarts.
func awaitRow(t *testing.T, m *manualPage, host, desc, query string) {
	t.Helper()
	err := testbed.Until(clustertest.Within(t, clustertest.Timeout), desc+" on "+host, func() error {
		out, err := m.shell(clustertest.Within(t, clustertest.Timeout), host,
			"pgha psql --node "+host+` -XAtqc "`+query+`" | grep 1`).CombinedOutput()
		if err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// allowOutputPlugin runs the manual's command, which only a PostgreSQL that knows the parameter may accept.
func allowOutputPlugin(t *testing.T, m *manualPage) {
	t.Helper()
	const name = "output_plugin_libraries"
	out, err := m.command(t, "n1", "pgha config set", name).CombinedOutput()
	switch value := m.c.Query(t, "n1", "SELECT current_setting('"+name+"', true)"); {
	case value == "" && (err == nil || !strings.Contains(string(out), name)):
		t.Errorf("PostgreSQL lacks %s, but the command does not refuse it (%v): %s", name, err, out)
	case value != "" && (err != nil || !strings.Contains(value, "wal2json")):
		t.Errorf("%s is %q after the command (%v): %s", name, value, err, out)
	}
}
