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

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/base/remedy"
	"pgha/internal/pg/postgres/drops"
)

// transactionFlag only completes a printed command. The daemon never gets it.
var transactionFlag = &cli.StringFlag{Name: "transaction",
	Usage: "with --table, the `IDS` of the wrong UPDATE, as pgha restore find prints them"}

var transactionsPattern = regexp.MustCompile(fmt.Sprintf(`^\d{1,10}(-\d{1,10})?(,\d{1,10}(-\d{1,10})?){0,%d}$`, drops.MaxIDRanges-1))

func restoreTable(c *cli.Context) error {
	transactions := c.String(transactionFlag.Name)
	switch {
	case c.Bool("beside") || c.Bool("discard"):
		return errors.New("--table loads one table into the live database and overwrites nothing: leave out --beside and --discard")
	case c.Count("table") > 1:
		return errors.New("--table takes one table: run the command once for each")
	case c.IsSet(transactionFlag.Name) && (!c.IsSet("to") || !transactionsPattern.MatchString(transactions)):
		return fmt.Errorf("--transaction needs --to, and up to %d IDs or ranges such as 812,815-820: use the command that pgha restore find prints",
			drops.MaxIDRanges)
	}
	req := api.TableRequest{
		BesideRequest: api.BesideRequest{To: c.String("to"), Asked: time.Now()}, Table: c.String("table"), Database: c.String("database"),
	}
	if c.IsSet("to") {
		return confirmAndPrint(c, api.OpRestoreTable, req, func(out io.Writer, t api.RestoredTable) {
			tablePrinter{out, t, transactions, isVerbose(c)}.print()
		})
	}
	return restoreDroppedTable(c, req)
}

// restoreDroppedTable restores a table to the moment before it was dropped or truncated.
func restoreDroppedTable(c *cli.Context, req api.TableRequest) error {
	d, err := findDrop(c, req)
	if err != nil {
		return err
	}
	req.To = formatTarget(d.Before, d.Position)
	req.Database, req.Table = d.Database, qualifyTable(d.Schema, d.Table)
	if err := confirmDrop(c, req, d); err != nil {
		return err
	}
	return performAndPrint(c, api.OpRestoreTable, req, func(out io.Writer, t api.RestoredTable) {
		t.Undo.Update = "" // the mistake was no UPDATE
		tablePrinter{out: out, table: t, verbose: isVerbose(c)}.print()
	})
}

// confirmDrop offers the moment that the search has found.
func confirmDrop(c *cli.Context, req api.TableRequest, d drops.Drop) error {
	if canSkipPrompt(c) {
		say(os.Stderr, "%s", describeDrop(d))
		return nil
	}
	p, err := fetchPlan(c.Context, api.OpRestoreTable, req)
	if err != nil {
		return fmt.Errorf("%s It cannot be restored: %w", describeDrop(d), err)
	}
	return confirm(c.Context, false, formatPlan(c, p)+describeDrop(d)+"\nRestore it as it was just before?")
}

// countedString is the value of a flag for which [cli.Context.Count] works.
type countedString []string

func (s *countedString) Set(value string) error { *s = append(*s, value); return nil }
func (s *countedString) String() string         { return strings.Join(*s, " ") }
func (s *countedString) Count() int             { return len(*s) }

// tablePrinter prints the result of a table's restore, and saves its scripts.
type tablePrinter struct {
	out          io.Writer
	table        api.RestoredTable
	transactions string // of the wrong UPDATE, if known
	verbose      bool
}

func (p tablePrinter) line(format string, args ...any) {
	say(p.out, "%s", api.Printable(fmt.Sprintf(format, args...)))
}

func (p tablePrinter) print() {
	t := p.table
	p.line("Restored %s as of %s into %s in database %s. The row counts match.", formatRows(t.Rows), t.To, t.Into, t.Database)
	for _, name := range t.Created {
		p.line("Also created: %s", name)
	}
	for _, name := range t.Publications {
		p.line("Warning: publication %s sends these rows. Its subscribers may stop until they have an empty table %s.", name, t.Into)
	}
	for _, o := range t.LeftOut {
		p.line("Left out: %s (%s)", o.Object, o.Reason)
	}
	if t.LeftOutSQL != "" {
		p.line("To create these objects, review and run their script:")
		p.script("left-out", t.LeftOutSQL, "-1 -v ON_ERROR_STOP=1 ")
	}
	if t.InUse != "" {
		p.printUndo()
	}
}

func (p tablePrinter) printUndo() {
	t := p.table
	p.line("%s still exists and was not changed.", t.InUse)
	if t.Undo.Compare == "" {
		p.line("There is no SQL that brings the rows back, because %s. Copy the rows that you need.",
			cmp.Or(t.Undo.Impossible, "a node runs an older pgha"))
	} else {
		p.printUndoScripts()
	}
	p.line("When you are done, drop the copy:")
	p.line("    pgha psql -d %s -c %s", remedy.Quote(t.Database), remedy.Quote("DROP TABLE "+t.Into))
}

func (p tablePrinter) printUndoScripts() {
	undo := p.table.Undo
	p.line("To compare it with the copy:")
	p.script("compare", undo.Compare, "")
	if undo.Update != "" {
		p.line("To undo an UPDATE (rows that were changed again since are kept):")
		p.script("undo-update", undo.Update, "-v transactions="+cmp.Or(p.transactions, "ID")+" ")
	}
	if undo.Update != "" && p.transactions == "" {
		p.line("  Replace ID with the wrong transaction, which the comparison lists.")
	}
	p.line("To undo a DELETE or TRUNCATE (rows deleted on purpose since return too):")
	p.script("undo-delete", undo.Insert, "")
	p.line("These scripts run the table's triggers and functions as the superuser.")
}

// script saves SQL in a file and prints the command that runs it. options end with a space.
func (p tablePrinter) script(name, sql, options string) {
	file, err := os.CreateTemp("", "pgha-"+name+"-*.sql")
	if err == nil {
		_, err = file.WriteString(sql)
		err = errors.Join(err, file.Close())
	}
	if err != nil {
		p.line("  The script was not saved (%v). This is its text:", err)
	} else {
		p.line("    pgha psql -d %s %s-f %s", remedy.Quote(p.table.Database), options, remedy.Quote(file.Name()))
	}
	if err != nil || p.verbose {
		for line := range strings.Lines(sql) {
			p.line("      %s", strings.TrimSuffix(line, "\n"))
		}
	}
}
