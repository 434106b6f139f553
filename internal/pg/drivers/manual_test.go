package drivers

import (
	"cmp"
	"flag"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "rewrite the table of clients in the manual")

const tableHeader = "| client | `--client` | configuration | list of hosts | ends the wait | with `pooler=transaction` |\n"

func manualTable(t *testing.T) string {
	table := tableHeader + "|---|---|---|---|---|---|\n"
	for _, c := range Clients {
		form := c.Form
		switch {
		case c.Name == "libpq":
			form = "`" + configure(t, c.Name, twoNodes()).Text + "`"
		case form == "":
			form = "a URL"
		}
		title, list, limit := c.Title, "yes", "`"+c.UserTimeoutOption+"`"
		if c.Untested {
			title += ", untested"
		}
		if c.OneAddress {
			list = "**no**"
		}
		if c.ListNote != "" {
			list = "with " + c.ListNote
		}
		if c.UserTimeoutOption == "" {
			limit = "[sysctls](#sysctls-of-the-clients-host)"
		}
		var pooled []string
		if c.Pooled != "" {
			pooled = append(pooled, "`"+c.Pooled+"`")
		}
		if c.Unprepared != "" {
			pooled = append(pooled, "old PgBouncer: `"+c.Unprepared+"`")
		}
		if c.SetsIntervalStyle {
			pooled = append(pooled, "`IntervalStyle` for the user")
		}
		if c.UnknownDriver {
			pooled = append(pooled, "the direct port")
		}
		forPooler := cmp.Or(strings.Join(pooled, "; "), "-")
		table += fmt.Sprintf("| %s | `%s` | %s | %s | %s | %s |\n", title, c.Name, form, list, limit, forPooler)
	}
	return table
}

func TestManualHasTableOfClients(t *testing.T) {
	const path = "../../../docs/guides/drivers.md"
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	got := regexp.MustCompile(regexp.QuoteMeta(tableHeader) + `(\|.*\n)*`).FindString(string(page))
	want := manualTable(t)
	if *update && got != "" {
		if err := os.WriteFile(path, []byte(strings.Replace(string(page), got, want, 1)), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if got != want {
		t.Errorf("the table in docs/guides/drivers.md is outdated: run go test ./internal/pg/drivers -update. Want:\n%s", want)
	}
}
