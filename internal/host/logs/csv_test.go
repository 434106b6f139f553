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

func csvRow(user, message string) string {
	quote := strings.NewReplacer(`"`, `""`).Replace
	return fmt.Sprintf(`2026-01-31 12:00:00.000 UTC,"%s","shop",7,"192.0.2.1:9",a.7,1,"idle",2026-01-31 11:00:00 UTC,3/4,0,LOG,00000,`+
		`"%s",,,,,,,,,"psql","client backend",,0`+"\n", quote(user), quote(message))
}

func parseCSV(log string) (usersAndMessages []string) {
	var p csvParser
	for line := range strings.Lines(log) {
		if row := p.feed(strings.TrimSuffix(line, "\n")); row != nil {
			usersAndMessages = append(usersAndMessages, row[columnUser], row[columnMessage])
		}
	}
	return usersAndMessages
}

func TestValuesStayInTheirColumn(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	parts := []string{`"`, ",", "\n", "\r", `\`, "x", csvRow("other", "statement: x")}
	for range 1000 {
		want := []string{"", "", "app", "next"}
		for range 10 {
			want[random.IntN(2)] += parts[random.IntN(len(parts))]
		}
		if got := parseCSV(csvRow(want[0], want[1]) + csvRow("app", "next")); !slices.Equal(got, want) {
			t.Fatalf("got %q, want %q", got, want)
		}
	}
}

func TestTornRowHidesNoOther(t *testing.T) {
	torn, want := csvRow("torn", "a \"b\"\nc"), []string{"app", "one\ntwo", "app", "three"}
	for end := range len(torn) {
		if got := parseCSV(torn[:end] + csvRow("app", want[1]) + csvRow("app", want[3])); !slices.Equal(got, want) {
			t.Errorf("after %q: got %q", torn[:end], got)
		}
	}
}

func TestAuditOfPoolerAndDaemon(t *testing.T) {
	f := writeLogs(t, "", "")
	refusal := func(database string) string {
		return "2026-01-31 12:00:00.000 UTC [1] WARNING C-0x1: " + database + "/(nouser)@127.0.0.1:7 pooler error: no such user\n"
	}
	for path, text := range map[string]string{
		f.Pooler: refusal("two\n\tlines") + refusal("a/b@127.0.0.1:8 c"),
		f.Daemon: `{"msg":"user a was created","event":"secrets","actor":"jane@n1"}` + "\n" +
			`{"msg":"renewed","event":"secrets","actor":"pgha"}` + "\n",
	} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	want := []string{"operation jane@n1", "failed login on or through 127.0.0.1", "unclear login unknown"}
	if diff := cmp.Diff(want, auditClients(t, Source{"n1", f.Stream})); diff != "" {
		t.Errorf("clients (-want +got):\n%s", diff)
	}
}

func TestLimitKeepsFormatsTogether(t *testing.T) {
	f := Files{Postgres: t.TempDir()}
	for _, name := range []string{"Mon.csv", "Mon.log", "Tue.csv", "Tue.log"} {
		if err := os.WriteFile(filepath.Join(f.Postgres, "postgresql-"+name), make([]byte, 300), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	deleted, err := f.LimitPostgres(1000, time.Now(), func() error { return nil })
	rotated, _ := filepath.Glob(f.Postgres + "/postgresql-Tue-*")
	if err != nil || !slices.Equal(deleted, []string{"postgresql-Mon.csv", "postgresql-Mon.log"}) || len(rotated) != 2 {
		t.Errorf("deleted %q, rotated %q, error %v", deleted, rotated, err)
	}
}
