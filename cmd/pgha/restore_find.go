package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"regexp"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/base/remedy"
	"pgha/internal/pg/postgres/drops"
)

const (
	// defaultSince is the period in which a mistake is looked for.
	defaultSince = "2 hours ago"
	// shownRowChanges is the number of transactions that are listed without --verbose.
	shownRowChanges = 5
	// mistakeLayout formats the time of a mistake, and targetLayout the last microsecond before it.
	mistakeLayout = "2006-01-02 15:04:05-07"
	targetLayout  = "2006-01-02 15:04:05.000000-07"
)

func restoreFindCommand() *cli.Command {
	return &cli.Command{
		Name: "find", ArgsUsage: "[NAME]", Usage: "find when a table was dropped or truncated, or with NAME, updated or deleted from",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "since", Value: defaultSince, Usage: "read the WAL archived since this `TIME`"},
			timeoutFlag, jsonFlag, dryRunFlag,
		},
		Action: func(c *cli.Context) error {
			if c.NArg() > 1 {
				return errors.New("restore find takes one NAME: put a name or a time with spaces in quotes")
			}
			req := api.DropsRequest{Since: c.String("since"), Name: c.Args().First()}
			return performAndPrint(c, api.OpRestoreFind, req, func(out io.Writer, found api.Drops) {
				printFound(out, found, req.Name, isVerbose(c))
			})
		},
	}
}

func printFound(out io.Writer, found api.Drops, name string, verbose bool) {
	if len(found.Changes) > 0 {
		printRowChanges(out, found, verbose)
	}
	if len(found.Changes) > 0 && len(found.Drops) > 0 {
		fmt.Fprintln(out)
	}
	if len(found.Drops) > 0 {
		printDrops(out, found)
	}
	if len(found.Changes)+len(found.Drops) > 0 {
		return
	}
	statements := "DROP, TRUNCATE, UPDATE or DELETE"
	if name == "" || found.NoPrimary {
		statements = "DROP or TRUNCATE"
	}
	say(out, "The archived WAL has no matching %s since %s. To look further back, add --since \"2 days ago\".",
		statements, found.Since.Format(mistakeLayout))
	switch {
	case found.NoPrimary:
		fmt.Fprintln(out, "The search for an UPDATE or a DELETE needs a primary: see pgha status")
	case name == "":
		fmt.Fprintln(out, "To find an UPDATE or a DELETE, name the table: pgha restore find NAME")
	}
}

func printRowChanges(out io.Writer, found api.Drops, verbose bool) {
	fmt.Fprintf(out, "These transactions changed the most rows since %s.\n", found.Since.Format(mistakeLayout))
	fmt.Fprintln(out, "Each command restores a copy of the table as it was just before.")
	for i, r := range found.Changes {
		if i == shownRowChanges && !verbose {
			fmt.Fprintln(out, "\nTo see smaller ones, add --verbose, or a later time with --since.")
			break
		}
		table := qualifyTable(r.Schema, r.Table)
		command := formatTableRestore(formatTarget(r.Before, r.Position), r.Database, table)
		if found.NoPrimary {
			command = formatBesideRestore(formatTarget(r.Before, r.Position))
		} else if r.UpdatedBy != "" {
			command += " --transaction " + r.UpdatedBy
		}
		fmt.Fprintf(out, "\n%s: %s in %s\n    %s\n",
			r.Before.Format(mistakeLayout), describeRowCounts(r), api.Printable(r.Database+"."+table), api.Printable(command))
		if r.MoreIDs {
			say(out, "It has more subtransactions than this command names, so only some of its rows will be reset.")
		}
	}
}

func describeRowCounts(r drops.RowChange) string {
	switch {
	case r.Deleted == 0:
		return formatRows(r.Updated) + " updated"
	case r.Updated == 0:
		return formatRows(r.Deleted) + " deleted"
	}
	return fmt.Sprintf("%s updated and %d deleted", formatRows(r.Updated), r.Deleted)
}

func formatRows(count int64) string {
	if count == 1 {
		return "1 row"
	}
	return fmt.Sprintf("%d rows", count)
}

func printDrops(out io.Writer, found api.Drops) {
	w := newTable(out)
	fmt.Fprintln(w, "RESTORE TO\tSTATEMENT\tDATABASE\tTABLE")
	var command string
	for _, d := range found.Drops {
		to, table := formatTarget(d.Before, d.Position), ""
		command = formatBesideRestore(to)
		if d.Table != "" {
			table = qualifyTable(d.Schema, d.Table)
		}
		switch {
		case found.NoPrimary: // the other restores need one
		case table != "":
			command = formatTableRestore(to, d.Database, table)
		case d.Statement == drops.DropDatabase && d.Database != "":
			command = fmt.Sprintf("pgha restore --to %q --dropped-database %s", to, remedy.Quote(d.Database))
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", to, d.Statement, api.Printable(d.Database), api.Printable(table))
	}
	_ = w.Flush() // write errors are ignored, as for Println
	if len(found.Drops) == drops.MaxDrops {
		fmt.Fprintf(out, "Only the newest %d are listed: give a name to find older ones.\n", drops.MaxDrops)
	}
	fmt.Fprintf(out, "\nTo restore the last one:\n    %s\n", api.Printable(command))
}

// formatTarget returns the value for --to. There is a position only if a clock was wrong.
func formatTarget(before time.Time, position string) string {
	return cmp.Or(position, before.Format(targetLayout))
}

func formatTableRestore(to, database, table string) string {
	return fmt.Sprintf("pgha restore --to %q --table %s -d %s", to, remedy.Quote(table), remedy.Quote(database))
}

func formatBesideRestore(to string) string { return fmt.Sprintf("pgha restore --to %q --beside", to) }

func qualifyTable(schema, table string) string {
	return quoteIdentifier(schema) + "." + quoteIdentifier(table)
}

var plainIdentifierPattern = regexp.MustCompile(`^[a-z_][a-z0-9_]*$`)

func quoteIdentifier(name string) string {
	if plainIdentifierPattern.MatchString(name) {
		return name
	}
	return pgx.Identifier{name}.Sanitize()
}
