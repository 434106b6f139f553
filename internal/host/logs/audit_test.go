package logs

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

func writeLogs(t *testing.T, haproxy, postgres string) Files {
	t.Helper()
	dir := t.TempDir()
	f := Files{Daemon: filepath.Join(dir, "pgha.log"), Postgres: t.TempDir(), HAProxy: filepath.Join(dir, "haproxy.log"),
		Pooler: filepath.Join(dir, "pgbouncer.log")}
	for path, text := range map[string]string{f.Daemon: "", f.HAProxy + ".1": haproxy, filepath.Join(f.Postgres, "a.log"): postgres} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return f
}

func auditClients(t *testing.T, sources ...Source) (clients []string) {
	t.Helper()
	trail := AuditTrail{Proxies: []string{"10.0.0.2"}}
	err := Aggregate(t.Context(), sources, Query{Component: Audit, Lines: MaxLines}, func(r Record) {
		if r, ok := trail.Add(r); ok {
			clients = append(clients, fmt.Sprint(r.Fields[FieldEvent], " ", r.Fields[FieldClient]))
		}
	}, func(node string, err error) { t.Error(node, err) })
	if err != nil {
		t.Fatal(err)
	}
	return clients
}

func TestAuditTrailJoinsNodes(t *testing.T) {
	start := time.Date(2026, 1, 31, 12, 0, 0, 0, time.UTC)
	route := func(client string, at time.Duration) string {
		return fmt.Sprintf("%s:999 [x] fe_rw be_rw/n1 1/0/+0 +0 -- 1/1/1/1/0 0/0 from 10.0.0.2:4000 at %d\n", client, start.Add(at).UnixMilli())
	}
	line := func(at time.Duration, pid int, source, text string) string {
		return fmt.Sprintf("%s UTC [%d] %s app@shop/psql %s\n", start.Add(at).Format("2006-01-02 15:04:05.000"), pid, source, text)
	}
	const login, ddl = "LOG:  connection authorized: user=app", "LOG:  statement: DROP TABLE t"
	n1 := writeLogs(t, "", line(0, 1, "10.0.0.2(4000)", login)+line(time.Hour, 1, "10.0.0.2(4000)", ddl)+
		line(2*time.Hour, 2, "10.0.0.2(4000)", "FATAL:  password authentication failed")+
		line(3*time.Hour, 3, "10.0.0.2(4000)", login)+line(4*time.Hour, 4, "2001:db8::7(5)", login))
	n2 := writeLogs(t, route("::ffff:192.0.2.1", 300*time.Millisecond)+route("192.0.2.2", 2*time.Hour), "") // its clock is ahead
	want := []string{"login 192.0.2.1", "statement 192.0.2.1", "failed login 192.0.2.2", "login on or through 10.0.0.2", "login 2001:db8::7"}
	if diff := cmp.Diff(want, auditClients(t, Source{"n1", n1.Stream}, Source{"n2", n2.Stream})); diff != "" {
		t.Errorf("clients (-want +got):\n%s", diff)
	}
}

// A client chooses the names of the user and the database before it has logged in.
func TestNamesCannotHideClient(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	parts := []string{"@", "/", " ", "FATAL:  ", "LOG:  ", "192.0.2.9(1) ", "[local] ", "pgha_monitor", "x", "\xff", "statement: "}
	name := func() (text string) {
		for range 1 + random.IntN(5) {
			text += parts[random.IntN(len(parts))]
		}
		return text
	}
	var log strings.Builder
	const attempts = 2000
	for i := range attempts {
		fmt.Fprintf(&log, "2026-01-31 12:00:00.000 UTC [%d] 192.0.2.1(7) %s@%s/[unknown] FATAL:  password authentication failed\n",
			i, name(), name())
	}
	got := auditClients(t, Source{"n1", writeLogs(t, "", log.String()).Stream})
	if diff := cmp.Diff(slices.Repeat([]string{"failed login 192.0.2.1"}, attempts), got); diff != "" {
		t.Errorf("clients (-want +got):\n%.500s", diff)
	}
}

func TestAuditTrailForgetsUnusedClients(t *testing.T) {
	trail := AuditTrail{Proxies: []string{"10.0.0.2"}}
	add := func(event string, port int, at time.Time) any {
		fields := map[string]any{FieldEvent: event, FieldClient: "10.9.0.1", fieldSource: fmt.Sprint("10.0.0.2:", port), "pid": port}
		r, _ := trail.Add(Record{Time: at, Fields: fields})
		return r.Fields[FieldClient]
	}
	start := time.Now()
	for port := range 3 * MaxLines / 2 {
		add(eventRoute, port, start)
		add(eventLogin, port, start)
		if port%1000 != 0 {
			continue
		}
		if client := add(eventSQL, 0, start.Add(time.Hour)); client != "10.9.0.1" {
			t.Fatalf("after %d logins, the client of a session in use is %v", port, client)
		}
	}
	if kept := len(trail.routes) + len(trail.sessions); kept > 2*MaxLines {
		t.Errorf("%d routes and sessions are kept", kept)
	}
}
