package logs

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestPostgresParser(t *testing.T) {
	s := &postgresParser{}
	var got []Record
	for _, line := range strings.Split("the end of something\n"+strings.TrimSuffix(postgresLog, "\n"), "\n") {
		got = append(got, s.feed([]byte(line))...)
	}
	got = append(got, s.flush()...)
	type row struct {
		Level              slog.Level
		Msg, Session, More string
	}
	var rows []row
	for _, r := range got {
		f := func(k string) string { v, _ := r.Fields[k].(string); return v }
		rows = append(rows, row{r.Level, r.Msg, f("session"), f("severity") + "|" + f("detail") + "|" + f("statement")})
	}
	const session = "app@db/my app: x 10.0.0.1"
	want := []row{
		{slog.LevelInfo, "the end of something", "", "LOG||"},
		{slog.LevelInfo, "database system is ready", "", "LOG||"},
		{slog.LevelError, "duplicate key", session, "ERROR|Key (id)=(1) already exists.|INSERT INTO t\nVALUES (1)"},
		{slog.LevelDebug, "checkpoint starting: time", "", "LOG||"},
		{slog.LevelError, "could not write", session, "PANIC||"},
	}
	if diff := cmp.Diff(want, rows); diff != "" {
		t.Errorf("records (-want +got):\n%s", diff)
	}
}
