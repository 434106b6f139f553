package logs

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"go.uber.org/goleak"
)

var baseTime = time.Date(2026, 1, 2, 3, 4, 5, 678e6, time.UTC)

func logLine(component, level, msg, more string) string {
	return fmt.Sprintf(`{"time":"2026-01-02T03:04:05.678Z","level":%q,"msg":%q,"component":%q%s}`+"\n", level, msg, component, more)
}

// logLineAt returns a daemon log line dated the given seconds after baseTime.
func logLineAt(seconds int, msg string) string {
	return fmt.Sprintf(`{"time":%q,"level":"INFO","msg":%q,"component":"pgha"}`+"\n",
		baseTime.Add(time.Duration(seconds)*time.Second).Format(time.RFC3339Nano), msg)
}

func tempFiles(t *testing.T) Files {
	dir := t.TempDir()
	return Files{Daemon: filepath.Join(dir, "pgha.log"), Postgres: filepath.Join(dir, "postgres")}
}

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func queryMessages(t *testing.T, f Files, q Query) []string {
	t.Helper()
	var got []string
	err := f.Stream(t.Context(), q, Sink{
		Record: func(r Record) error { got = append(got, r.Msg); return nil },
		Past:   func() error { return nil },
	})
	if err != nil {
		t.Fatal(err)
	}
	return got
}

const postgresLog = `2026-01-02 03:04:04.000 UTC [7] LOG:  database system is ready
2026-01-02 03:04:07.000 UTC [9] app@db/my app: x 10.0.0.1 ERROR:  duplicate key
2026-01-02 03:04:07.000 UTC [9] app@db/my app: x 10.0.0.1 DETAIL:  Key (id)=(1) already exists.
2026-01-02 03:04:07.000 UTC [9] app@db/my app: x 10.0.0.1 STATEMENT:  INSERT INTO t
	VALUES (1)
2026-01-02 03:04:08.000 UTC [8] LOG:  checkpoint starting: time
2026-01-02 03:04:09.000 UTC [9] app@db/my app: x 10.0.0.1 PANIC:  could not write
`

func TestStreamFilters(t *testing.T) {
	f := tempFiles(t)
	writeFile(t, f.Daemon, logLine("pgha", "INFO", "one", "")+logLine("etcd", "INFO", "two", "")+logLine("patroni", "WARN", "three", "")+
		logLine("join", "INFO", "four", "")+logLine("haproxy", "ERROR", "five", "")+"{\"level\":\"INFO\",\"msg\":\"cut\n"+
		logLine("haproxy", "INFO", "10.0.0.1:4711 [17/Dec/2026:15:00:20.080] fe_rw be_rw/n1 1/0/6580 31421 SD", "")+
		logLine("postgres", "INFO", "PostgreSQL is hung", "")+logLine("pgha", "INFO", "six", "")+"half a re")
	writeFile(t, f.Postgres+"/postgresql-Fri.log", postgresLog)
	const cut, session = `{"level":"INFO","msg":"cut`, "10.0.0.1:4711 [17/Dec/2026:15:00:20.080] fe_rw be_rw/n1 1/0/6580 31421 SD"
	for _, tc := range []struct {
		name string
		q    Query
		want []string
	}{
		{"everything but what clients do", Query{Lines: 50}, []string{"database system is ready",
			"one", "two", "three", "four", "five", cut, "PostgreSQL is hung", "six", "could not write"}},
		{"the last ones", Query{Lines: 2}, []string{"six", "could not write"}},
		{"none", Query{Lines: 0}, nil},
		{"the daemon with its small parts", Query{Lines: 50, Component: Pgha}, []string{"one", "four", cut, "PostgreSQL is hung", "six"}},
		{"the last of a component", Query{Lines: 1, Component: Pgha}, []string{"six"}},
		{"etcd", Query{Lines: 50, Component: "etcd"}, []string{"two"}},
		{"patroni", Query{Lines: 50, Component: "patroni"}, []string{"three"}},
		{"haproxy, with its clients", Query{Lines: 50, Component: "haproxy"}, []string{"five", session}},
		{"warnings and above", Query{Lines: 50, Level: 4}, []string{"three", "five", "could not write"}},
		{"postgres", Query{Lines: 50, Level: -4, Component: Postgres},
			[]string{"database system is ready", "duplicate key", "checkpoint starting: time", "could not write"}},
		{"from a time on", Query{Lines: 50, Since: baseTime.Add(time.Second)}, []string{"could not write"}},
		{"until a time", Query{Lines: 50, Until: baseTime.Add(-time.Second)}, []string{"database system is ready"}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			if diff := cmp.Diff(tc.want, queryMessages(t, f, tc.q)); diff != "" {
				t.Errorf("records (-want +got):\n%s", diff)
			}
		})
	}
}

func TestStreamRotated(t *testing.T) {
	f := tempFiles(t)
	base := strings.TrimSuffix(f.Daemon, ".log")
	writeFile(t, base+"-2026-01-02T03-04-06.000.log", logLineAt(0, "1")+logLineAt(1, "2"))
	writeFile(t, base+"-2026-01-02T03-04-08.000.log", logLineAt(2, "3")+logLineAt(3, "4"))
	writeFile(t, f.Daemon, logLineAt(4, "5")+logLineAt(5, "6"))
	for _, tc := range []struct {
		q    Query
		want []string
	}{
		{Query{Lines: 1}, []string{"6"}},
		{Query{Lines: 3}, []string{"4", "5", "6"}},
		{Query{Lines: 50}, []string{"1", "2", "3", "4", "5", "6"}},
		{Query{Lines: 50, Since: baseTime.Add(3 * time.Second)}, []string{"4", "5", "6"}},
		{Query{Lines: 2, Until: baseTime.Add(2 * time.Second)}, []string{"2", "3"}},
	} {
		if diff := cmp.Diff(tc.want, queryMessages(t, f, tc.q)); diff != "" {
			t.Errorf("%+v (-want +got):\n%s", tc.q, diff)
		}
	}
}

func TestStreamErrors(t *testing.T) {
	f := tempFiles(t)
	sink := Sink{Record: func(Record) error { return nil }, Past: func() error { return nil }}
	for want, q := range map[string]Query{
		"there is no log yet":                    {Lines: 1},
		"has not written a log on this host yet": {Component: Postgres, Lines: 1},
		`no component "mysql": use one of pgha`:  {Component: "mysql"},
		"-1 lines":                               {Lines: -1},
		"is before the start time":               {Since: baseTime, Until: baseTime.Add(-1)},
	} {
		if err := f.Stream(t.Context(), q, sink); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: error %v, want %q", q, err, want)
		}
	}
	writeFile(t, f.Daemon, logLineAt(0, "1"))
	full := errors.New("disk full")
	if err := f.Stream(t.Context(), Query{Lines: 1},
		Sink{Record: func(Record) error { return full }, Past: sink.Past}); !errors.Is(err, full) {
		t.Errorf("the sink's error is lost: %v", err)
	}
}

func TestStreamFollows(t *testing.T) {
	defer goleak.VerifyNone(t)
	f := tempFiles(t)
	writeFile(t, f.Daemon, logLineAt(1, "1")+logLineAt(2, "2")+logLineAt(3, "3")[:20])
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	got, ended := make(chan string, 100), make(chan error, 1)
	go func() {
		ended <- f.Stream(ctx, Query{Lines: 1, Follow: true}, Sink{
			Record: func(r Record) error { got <- r.Msg; return nil },
			Past:   func() error { got <- "-"; return nil },
		})
	}()
	want := func(want ...string) {
		t.Helper()
		for _, w := range want {
			select {
			case g := <-got:
				if g != w {
					t.Fatalf("the log goes on with %q, want %q", g, w)
				}
			case <-time.After(time.Minute):
				t.Fatalf("nothing comes, want %q", w)
			}
		}
	}
	want("2", "-")
	old, err := os.OpenFile(f.Daemon, os.O_APPEND|os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer old.Close()
	appendLog := func(s string) {
		t.Helper()
		if _, err := old.WriteString(s); err != nil {
			t.Fatal(err)
		}
	}
	appendLog(logLineAt(3, "3")[20:] + logLineAt(4, "4"))
	want("3", "4")
	// Lines appended to the old file after the rotation are not lost.
	if err := os.Rename(f.Daemon, strings.TrimSuffix(f.Daemon, ".log")+"-2026.log"); err != nil {
		t.Fatal(err)
	}
	appendLog(logLineAt(5, "5"))
	writeFile(t, f.Daemon, logLineAt(6, "6"))
	want("5", "6")
	// PostgreSQL's first log file appears during the stream.
	writeFile(t, f.Postgres+"/postgresql-Fri.log", "2026-01-02 03:04:04.000 UTC [7] LOG:  starting\n")
	want("starting")
	cancel()
	if err := <-ended; err != nil {
		t.Error(err)
	}
}

// TestRotationLosesNoLines appends a line between the last read of a file and the discovery of its successor.
func TestRotationLosesNoLines(t *testing.T) {
	dir := t.TempDir()
	old, newer := dir+"/old", dir+"/young"
	writeFile(t, old, "1\n")
	writeFile(t, newer, "3\n")
	f, err := os.Open(old)
	if err != nil {
		t.Fatal(err)
	}
	s := &logReader{f: f, flush: func() []Record { return nil }, feed: func(line []byte) []Record { return []Record{{Msg: string(line)}} }}
	s.list = func() ([]string, error) {
		writeFile(t, old, "1\n2\n") // list is called after EOF
		return []string{old, newer}, nil
	}
	defer s.close()
	records, err := s.readNew()
	if err != nil {
		t.Fatal(err)
	}
	got := ""
	for _, r := range records {
		got += r.Msg
	}
	if got != "123" {
		t.Errorf("read %q", got)
	}
}
