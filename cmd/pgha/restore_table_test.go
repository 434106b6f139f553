package main

import (
	"strings"
	"testing"
)

// A command that names a table or a database must never restore the whole cluster.
func TestRestoreTableFlags(t *testing.T) {
	for args, want := range map[string]string{
		"--to latest -d shop":                       "--database needs --table",
		"--to latest --table= --discard":            "leave out --beside and --discard",
		"--to latest --table a --beside":            "leave out --beside and --discard",
		"--to latest --table a --table b":           "one table",
		"--to latest --dropped-database= --discard": "one whole database",
		"--dropped-database a undo":                 "drop that table or database",
		"--to latest --table a --request-id job":    "leave out --request-id",
		"--to latest --request-id=":                 "--request-id is empty",
		"--table=":                                  "needs the name of a table",
		"--table a --to=":                           "needs a target time",
		"--table a --transaction 5":                 "--transaction needs --to",
		"--table a --to latest --transaction 5;x":   "such as 812",
		"--to latest --transaction 5":               "--transaction needs --table",
		"--transaction 5 undo":                      "--transaction needs --table",
		"--table a undo":                            "drop that table",
	} {
		err := newApp().RunContext(t.Context(), strings.Fields("pgha restore --dry-run "+args))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", args, err, want)
		}
	}
}
