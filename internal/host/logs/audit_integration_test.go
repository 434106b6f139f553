//go:build integration || full

package logs

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/jackc/pgx/v5/pgconn"

	"pgha/tests/kit/freeport"
	"pgha/tests/kit/pgserver"
	"pgha/tests/kit/wait"
)

// awaitEvents returns the events, each with its whole message and the SQLSTATE of a failure, once they include last.
func awaitEvents(t *testing.T, f Files, last string) (events []string) {
	t.Helper()
	wait.Until(t, "the audit record "+last, func() bool {
		var records []Record
		keep := func(r Record) { records = append(records, r) }
		if err := Aggregate(t.Context(), []Source{{"n1", f.Stream}}, Query{Component: Audit, Lines: MaxLines}, keep, nil); err != nil {
			t.Fatal(err)
		}
		events = nil
		for _, r := range MergeFailures(records) {
			cause, _ := r.Fields[FieldError].(string)
			switch part, _ := r.Fields[FieldPart].(int); {
			case part > 1:
				events[len(events)-1] += r.Msg
			case r.Fields[FieldEvent] == eventFailed:
				events = append(events, fmt.Sprint("refused ", r.Fields[FieldUser]))
			default:
				events = append(events, fmt.Sprintf("%s %.5s|%s", r.Fields[FieldEvent], cause, r.Msg))
			}
		}
		return slices.Contains(events, last)
	})
	return events
}

// startAuditedServer logs a statement as pgha 0.4.0 does, and then adds the CSV log without a restart.
func startAuditedServer(t *testing.T, port, statement string) Files {
	t.Helper()
	s, f := pgserver.New(t), writeLogs(t, "", "")
	s.Env, f.Postgres = []string{"PGPORT=" + port}, filepath.Join(s.Dir, "data/log")
	const conf = "log_line_prefix = '%m [%p] %q%r %u@%d/%a '\nlog_timezone = UTC\nlog_statement = ddl\nlog_connections = on\n"
	s.WriteConfig(t, "postgresql.conf", conf)
	s.WriteConfig(t, "pg_hba.conf", "local all all trust\nhost all all 127.0.0.1/32 trust\n")
	s.Start(t, "listen_addresses=127.0.0.1", "logging_collector=on", "log_filename=a.log", "log_rotation_age=0")
	s.SQL(t, "postgres", statement)
	s.WriteConfig(t, "postgresql.conf", conf+"log_destination = 'stderr,csvlog'\n")
	s.Run(t, "pg_ctl", "reload")
	wait.Until(t, "the CSV log", func() bool {
		_, err := os.Stat(f.Postgres + "/a.csv")
		return err == nil
	})
	return f
}

func TestAuditMatchesWhatHappened(t *testing.T) {
	port := fmt.Sprint(freeport.Next(t))
	f := startAuditedServer(t, port, "CREATE USER app PASSWORD 'old'")
	want := []string{"statement |CREATE USER app PASSWORD '[redacted]'"}
	config, err := pgconn.ParseConfig("host=127.0.0.1 sslmode=disable dbname=postgres application_name='pgha ETL:  x' port=" + port)
	if err != nil {
		t.Fatal(err)
	}
	for _, config.User = range []string{"x\n" + time.Now().AddDate(0, 0, -1).Format(timeLayout) + " U [1] 192.0.2.9(1) app", `a","b`} {
		if _, err := pgconn.ConnectConfig(t.Context(), config); err == nil {
			t.Fatalf("%q has logged in", config.User)
		}
		want = append(want, "login |", "refused "+config.User) // the method trust admits a name before it is looked up
	}
	config.User = "app"
	conn, err := pgconn.ConnectConfig(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	want = append(want, "login |")
	for _, c := range []struct{ sql, event string }{
		{"CREATE TEMP TABLE u (password text); UPDATE u SET password = NULL; -- a \"b\"\r\nDROP TABLE u", "statement |"},
		{"SELECT 1/0", ""},
		{"/*" + strings.Repeat("€", maxPartBytes/2) + "*/ CREATE TEMP TABLE long ()", "statement |"},
		{"DROP TABLE pg_class", "failed statement 42501|"},
		{"DO $$ BEGIN RAISE LOG 'statement: DROP TABLE never'; RAISE LOG 'connection authorized: user=x'; END $$", ""},
	} {
		_ = conn.Exec(t.Context(), c.sql).Close() // the log shows the outcome
		if c.event != "" {
			want = append(want, c.event+c.sql)
		}
	}
	const oddName, prepared = "a: PASSWORD '", "DROP TABLE long --'"
	if _, err := conn.Prepare(t.Context(), oddName, prepared, nil); err != nil {
		t.Fatal(err)
	}
	conn.ExecPrepared(t.Context(), oddName, nil, nil, nil).Read()
	conn.ExecPrepared(t.Context(), oddName, [][]byte{nil}, nil, nil).Read() // fails before its execution
	conn.ExecParams(t.Context(), "ALTER ROLE postgres PASSWORD 'a b'", nil, nil, nil, nil).Read()
	const last = "CREATE TEMP TABLE last (); SELECT pg_terminate_backend(pg_backend_pid()), pg_sleep(60)"
	_ = conn.Exec(t.Context(), last).Close()
	want = append(want, "statement |execute "+oddName+": "+prepared, "failed statement 42501|ALTER ROLE postgres PASSWORD '[redacted]'",
		"failed statement 57P01|"+last)
	if diff := cmp.Diff(want, awaitEvents(t, f, want[len(want)-1])); diff != "" {
		t.Errorf("events (-want +got):\n%.5000s", diff)
	}
}
