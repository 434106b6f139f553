package logs

import (
	"log/slog"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

func TestRecordTextAndJSON(t *testing.T) {
	local := baseTime.Local().Format("2006-01-02 15:04:05.000")
	for _, tc := range []struct {
		name, line, node, text, json string
	}{
		{"plain", logLine("patroni", "WARN", "no lock", `,"stream":"output","pid":7,"a":"b","none":""`), "",
			local + " WARN  patroni   no lock a=b pid=7",
			logLine("patroni", "WARN", "no lock", `,"stream":"output","pid":7,"a":"b","none":""`)},
		{"of a node", logLine("pgha", "INFO", "x", ""), "n1", "n1       " + local + " INFO  pgha      x",
			`{"host":"n1",` + logLine("pgha", "INFO", "x", "")[1:]},
		{"several words", logLine("pgha", "INFO", "x", `,"why":"it is so"`), "", local + ` INFO  pgha      x why="it is so"`,
			logLine("pgha", "INFO", "x", `,"why":"it is so"`)},
		{"several lines", logLine("pgha", "INFO", "x\ny", ""),
			"", local + " INFO  pgha      x\n    y", logLine("pgha", "INFO", "x\ny", "")},
		{"cut off", "{\"msg\":\"x\n", "", local + ` INFO            {"msg":"x`,
			`{"component":"","level":"INFO","msg":"{\"msg\":\"x","time":"2026-01-02T03:04:05.678Z"}` + "\n"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			r := Parse([]byte(tc.line[:len(tc.line)-1]), baseTime)
			r.Node = tc.node
			if diff := cmp.Diff(tc.text, r.Text()); diff != "" {
				t.Errorf("text (-want +got):\n%s", diff)
			}
			if diff := cmp.Diff(tc.json, string(r.JSON())+"\n"); diff != "" {
				t.Errorf("JSON (-want +got):\n%s", diff)
			}
		})
	}
}

func TestQueryValues(t *testing.T) {
	for _, q := range []Query{
		{Level: slog.LevelDebug, Lines: 7},
		{Component: "etcd", Since: baseTime, Until: baseTime.Add(time.Hour), Level: slog.LevelWarn, Lines: 0, Follow: true},
	} {
		got, err := ParseValues(q.Values())
		if diff := cmp.Diff(q, got); err != nil || diff != "" {
			t.Errorf("%v, (-want +got):\n%s", err, diff)
		}
	}
	for _, v := range []map[string][]string{{"since": {"yesterday"}}, {"lines": {"many"}}, {"lines": {"-1"}}, {"component": {"mysql"}}} {
		if q, err := ParseValues(v); err == nil {
			t.Errorf("%v was taken as %+v", v, q)
		}
	}
}

func TestParseLevel(t *testing.T) {
	for s, want := range map[string]slog.Level{"": slog.LevelDebug, "warn": slog.LevelWarn,
		"WARNING": slog.LevelWarn, "error": slog.LevelError, "info": slog.LevelInfo} {
		if got, err := ParseLevel(s); err != nil || got != want {
			t.Errorf("%q is %v, %v", s, got, err)
		}
	}
	if _, err := ParseLevel("loud"); err == nil {
		t.Error("loud is a level")
	}
}
