package main

import (
	"flag"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"pgha/api"
	"pgha/internal/pg/sqladmin"
	"pgha/tests/kit/must"
)

const screenColumns, screenRows = 80, 24

var update = flag.Bool("update", false, "rewrite the files in testdata/screens, and the generated pages of the manual")

// verbatimLineRE matches a command, a token or a URL that stands alone on its line.
var verbatimLineRE = regexp.MustCompile(`^ +(sudo |PGPASSWORD=\S+ )?(pgha |psql |systemctl |apt-get |chown |postgresql://|restrict,)`)

// onScreen returns what show prints on a terminal of 80 by 24.
func onScreen(show func(screen)) string {
	var text strings.Builder
	show(newScreen(&text, screenColumns, screenRows))
	return text.String()
}

// checkScreen compares text with its golden file, and requires that it fits on the terminal together with the next prompt.
func checkScreen(t *testing.T, name, text string) {
	t.Helper()
	rows := 0
	for line := range strings.SplitSeq(strings.TrimSuffix(text, "\n"), "\n") {
		columns := len([]rune(line))
		rows += 1 + max(columns-1, 0)/screenColumns
		if columns > screenColumns && !verbatimLineRE.MatchString(line) {
			t.Errorf("%s: the terminal would break this line: %s", name, line)
		}
	}
	if rows >= screenRows {
		t.Errorf("%s takes %d rows", name, rows)
	}
	checkFile(t, filepath.Join("testdata", "screens", name+".txt"), text)
}

// checkFile requires that the file holds text. With -update, it writes the file first.
func checkFile(t *testing.T, file, text string) {
	t.Helper()
	if *update {
		must.Succeed(t, os.MkdirAll(filepath.Dir(file), 0o755))
		must.Succeed(t, os.WriteFile(file, []byte(text), 0o644))
	}
	want, err := os.ReadFile(file)
	must.Succeed(t, err)
	if diff := cmp.Diff(string(want), text); diff != "" {
		t.Errorf("%s has changed; if that is right, run go test ./cmd/pgha -update:\n%s", file, diff)
	}
}

func TestPipeGetsWholeLines(t *testing.T) {
	line := strings.Repeat("some words ", 20) + "and then: pgha status"
	var text strings.Builder
	printToDo(&text, []string{line})
	if want := remedyPrefix + line + "\n"; text.String() != want {
		t.Errorf("got %q, want %q", text.String(), want)
	}
}

func TestLinesForCopyingStayWhole(t *testing.T) {
	for _, line := range []string{
		`  restrict,command="internal-sftp" ecdsa-sha2-nistp256 ` + strings.Repeat("A", 140) + " pgha",
		verbatimIndent + strings.Repeat("SELECT 1 UNION ", 10) + "SELECT 1",
	} {
		if got := onScreen(func(w screen) { say(w, "%s", line) }); got != line+"\n" {
			t.Errorf("got %q, want %q", got, line)
		}
	}
}

func TestProgressKeepsRemarks(t *testing.T) {
	text := onScreen(func(w screen) {
		p := newProgress()
		p.screen = w
		p.beginOneLine(false)
		for _, step := range []string{"copying: 10%", "warning: slow disk", "copying: 90%", "done"} {
			p.printf("%s", step)
		}
		p.endOneLine()
	})
	var visible []string
	for line := range strings.Lines(text) {
		_, step, _ := strings.Cut(line[strings.LastIndex(line, "\r")+1:], "s  ")
		visible = append(visible, step)
	}
	if got := strings.Join(visible, ""); got != "warning: slow disk\ndone\n" {
		t.Errorf("the screen shows %q of %q", got, text)
	}
}

func TestTableFitsOnTerminal(t *testing.T) {
	long := strings.Repeat("word ", 15) + "end"
	for text, want := range map[string]string{
		"A\tB\n数据\tup\n":                                 "A     B\n数据  up\n",
		"A\tB\nn1\tup\n":                                 "A   B\nn1  up\n",
		"A\tB\nn1\t" + long + " too\n":                   "A   B\nn1  " + strings.Repeat("word ", 14) + "word\n    end too\n",
		"A\tWHAT\tLAG\tSTATE\nn1\t" + long + "\t-\tup\n": "n1\n  what: " + strings.Repeat("word ", 13) + "word\n    word end\n  state: up\n",
	} {
		got := onScreen(func(w screen) {
			table := newTable(w)
			table.WriteString(text)
			must.Succeed(t, table.Flush())
		})
		if got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

func TestListsOnTerminal(t *testing.T) {
	start := time.Date(2027, 1, 2, 2, 0, 0, 0, time.Local)
	full := api.Backup{Node: "db_prod_01", Label: "20270102-020000F", Full: true, Started: start, Ended: start.Add(95 * time.Second),
		Size: 12 << 30, Stored: 3 << 30, Timeline: 4}
	incremental := full
	incremental.Full, incremental.Label, incremental.Needs = false, "20270102-020000F_20270103-020000I", []string{full.Label}
	checkScreen(t, "backup-list", onScreen(func(w screen) { must.Succeed(t, printBackupList(w, []api.Backup{full, incremental})) }))

	operation := api.Operation{ID: "k3v7q2xa", Actor: "root@db_prod_01", Node: "db_prod_01", State: api.OperationDone,
		Started: start, Ended: start.Add(95 * time.Second), Command: "pgha restore --table orders --to '2027-01-02 01:14:09+00'"}
	checkScreen(t, "operation-list", onScreen(func(w screen) { must.Succeed(t, printOperations(w, []api.Operation{operation})) }))

	users := []sqladmin.User{{Name: "pgha_monitor", Own: true, Monitor: true}, {Name: "postgres", Superuser: true, Own: true},
		{Name: "reports", Password: true, ReadOnly: true, Databases: []string{"shop", "warehouse"}, Connections: 2}}
	checkScreen(t, "user-list", onScreen(func(w screen) { must.Succeed(t, printUsers(w, users)) }))
}

func TestHelpFitsOnTerminal(t *testing.T) {
	words := strings.Repeat("word ", 14)
	text := "   --flag VALUE  " + words + "end\n" + words + words + "end\n   pgha status " + words
	want := "   --flag VALUE  " + strings.TrimSpace(words[:60]) + "\n" + strings.Repeat(" ", 17) + "word word end\n" +
		words + "word word\n" + words[:60] + "end\n   pgha status " + words
	if got := newScreen(nil, screenColumns, screenRows).layOutHelp(text); got != want {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}
}

func TestDescriptionIsWrappedOnce(t *testing.T) {
	text := "DESCRIPTION:\n   One sentence that stands on\n   two lines of the source.\n   Another one:\n     a command\n\nOPTIONS:\n   -a\n   -b"
	want := "DESCRIPTION:\n   One sentence that stands on two lines\n   of the source.\n   Another one:\n     a command\n\nOPTIONS:\n   -a\n   -b"
	if got := newScreen(nil, 40, screenRows).layOutHelp(text); got != want {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}
}
