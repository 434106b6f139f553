package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/base/remedy"
	"pgha/internal/pg/postgres/drops"
)

func restoreTable(c *cli.Context) error {
	if c.Bool("beside") || c.Bool("discard") {
		return errors.New("--table loads one table into the live database and overwrites nothing: leave out --beside and --discard")
	}
	if c.Count("table") > 1 {
		return errors.New("--table takes one table: run the command once for each")
	}
	req := api.TableRequest{
		BesideRequest: api.BesideRequest{To: c.String("to"), Asked: time.Now()}, Table: c.String("table"), Database: c.String("database"),
	}
	return confirmAndPrint(c, api.OpRestoreTable, req, printRestoredTable)
}

// countedString is the value of a flag for which [cli.Context.Count] works.
type countedString []string

func (s *countedString) Set(value string) error { *s = append(*s, value); return nil }
func (s *countedString) String() string         { return strings.Join(*s, " ") }
func (s *countedString) Count() int             { return len(*s) }

func printRestoredTable(out io.Writer, t api.RestoredTable) {
	line := func(format string, args ...any) { fmt.Fprintln(out, api.Printable(fmt.Sprintf(format, args...))) }
	line("Restored %d rows as of %s into %s in database %s. The row counts match.", t.Rows, t.To, t.Into, t.Database)
	if t.InUse != "" {
		line("%s still exists and was not changed. Copy the rows that you need, then drop %s.", t.InUse, t.Into)
	}
	for _, name := range t.Created {
		line("Also created: %s", name)
	}
	for _, name := range t.Publications {
		line("Warning: publication %s sends these rows. Its subscribers may stop until they have an empty table %s.", name, t.Into)
	}
	for _, o := range t.LeftOut {
		line("Left out: %s (%s)", o.Object, o.Reason)
	}
	if t.LeftOutSQL == "" {
		return
	}
	file, err := os.CreateTemp("", "pgha-left-out-*.sql")
	if err == nil {
		_, err = file.WriteString(t.LeftOutSQL)
		err = errors.Join(err, file.Close())
	}
	if err != nil {
		line("The definitions of these objects were not saved: %v", err)
		return
	}
	line("To create these objects, review and run their script:")
	line("  pgha psql -d %s -1 -v ON_ERROR_STOP=1 -f %s", remedy.Quote(t.Database), remedy.Quote(file.Name()))
}

func restoreFindCommand() *cli.Command {
	return &cli.Command{
		Name: "find", ArgsUsage: "[NAME]", Usage: "list when tables and databases were dropped or truncated, with the time for --to",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "since", Value: "2 hours ago", Usage: "read the WAL archived since this `TIME`"},
			timeoutFlag, jsonFlag, dryRunFlag,
		},
		Action: func(c *cli.Context) error {
			if c.NArg() > 1 {
				return errors.New("restore find takes one NAME: put a name or a time with spaces in quotes")
			}
			return performAndPrint(c, api.OpRestoreFind, api.DropsRequest{Since: c.String("since"), Name: c.Args().First()}, printDrops)
		},
	}
}

func printDrops(out io.Writer, found api.Drops) {
	const layout = "2006-01-02 15:04:05.000000-07"
	if len(found.Drops) == 0 {
		fmt.Fprintf(out, "The archived WAL has no matching DROP or TRUNCATE since %s. To look further back, add --since \"2 days ago\".\n",
			found.Since.Format("2006-01-02 15:04:05-07"))
		fmt.Fprintln(out, "DELETE and UPDATE are not listed. To undo one, restore the table to a time before it: pgha help restore-table")
		return
	}
	w := newTable(out)
	fmt.Fprintln(w, "RESTORE TO\tSTATEMENT\tDATABASE\tTABLE")
	var command string
	for _, d := range found.Drops {
		to, table := cmp.Or(d.Position, d.Before.Format(layout)), ""
		command = fmt.Sprintf("pgha restore --to %q --beside", to)
		if d.Table != "" {
			table = quoteIdentifier(d.Schema) + "." + quoteIdentifier(d.Table)
		}
		if table != "" && !found.NoPrimary { // --table needs a primary
			command = fmt.Sprintf("pgha restore --to %q --table %s -d %s", to, remedy.Quote(table), remedy.Quote(d.Database))
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", to, d.Statement, api.Printable(d.Database), api.Printable(table))
	}
	_ = w.Flush() // write errors are ignored, as for Println
	if len(found.Drops) == drops.MaxDrops {
		fmt.Fprintf(out, "Only the newest %d are listed: give a name to find older ones.\n", drops.MaxDrops)
	}
	fmt.Fprintf(out, "\nTo restore the last one:\n  %s\n", api.Printable(command))
}

var plainIdentifierPattern = regexp.MustCompile(`^[a-z_][a-z0-9_]*$`)

func quoteIdentifier(name string) string {
	if plainIdentifierPattern.MatchString(name) {
		return name
	}
	return pgx.Identifier{name}.Sanitize()
}
