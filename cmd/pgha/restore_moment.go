package main

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/base/remedy"
	"pgha/internal/pg/postgres/drops"
	"pgha/internal/pg/postgres/tablerestore"
)

// maxOfferedDrops limits the commands in the refusal of an ambiguous name.
const maxOfferedDrops = 5

// findDrop searches the WAL for the one moment at which the requested table was dropped or truncated.
func findDrop(c *cli.Context, req api.TableRequest) (drops.Drop, error) {
	if req.Table == "" {
		return drops.Drop{}, errors.New("--table needs the name of a table, such as orders or sales.orders")
	}
	search := api.DropsRequest{Since: defaultSince, Name: searchText(req.Table)}
	// A dry run needs the search too, so this cannot be perform.
	onStep := stepPrinter(isVerbose(c), newProgress().printf)
	found, _, err := runOperation(c.Context, api.OpRestoreFind, search, c.Duration("timeout"), onStep)
	if err != nil {
		return drops.Drop{}, err
	}
	return decideDrop(found, req.Table, req.Database)
}

// decideDrop returns the only drop or truncation of a table. database may be empty.
func decideDrop(found api.Drops, name, database string) (drops.Drop, error) {
	var matches []drops.Drop
	for _, d := range found.Drops {
		isSameCommit := func(m drops.Drop) bool {
			m.Statement = d.Statement
			return m == d
		}
		if isNamed(d, name) && (database == "" || d.Database == database) {
			matches = append(slices.DeleteFunc(matches, isSameCommit), d)
		}
	}
	find, since := "pgha restore find "+remedy.Quote(searchText(name)), found.Since.Format(mistakeLayout)
	name = api.Printable(name)
	switch {
	case found.NoPrimary:
		return drops.Drop{}, errors.New("a table is restored into the primary, and no primary answers: see pgha status")
	case len(matches) > 1:
		return drops.Drop{}, fmt.Errorf("%s was dropped or truncated %d times since %s. Choose one:%s",
			name, len(matches), since, offerDrops(matches, find))
	case len(found.Drops) == drops.MaxDrops: // older ones are missing
		return drops.Drop{}, fmt.Errorf("too many tables with a name like %s were dropped or truncated since %s. To choose the time:\n    %s",
			name, since, api.Printable(find))
	case len(matches) == 0:
		return drops.Drop{}, fmt.Errorf("no DROP or TRUNCATE of %s was found since %s. Give a time with --to, "+
			"or look for an UPDATE, a DELETE or an earlier mistake:\n    %s --since \"1 day ago\"", name, since, api.Printable(find))
	}
	return matches[0], nil
}

// offerDrops returns lines with the commands for the newest drops.
func offerDrops(all []drops.Drop, find string) string {
	var text strings.Builder
	for _, d := range all[max(0, len(all)-maxOfferedDrops):] {
		command := formatTableRestore(formatTarget(d.Before, d.Position), d.Database, qualifyTable(d.Schema, d.Table))
		fmt.Fprintf(&text, "\n%s\n    %s", describeDrop(d), api.Printable(command))
	}
	if len(all) > maxOfferedDrops {
		fmt.Fprintf(&text, "\nFor the earlier ones:\n    %s", api.Printable(find))
	}
	return text.String()
}

func describeDrop(d drops.Drop) string {
	verb := "dropped"
	if d.Statement == drops.Truncate {
		verb = "truncated"
	}
	table := d.Database + "." + qualifyTable(d.Schema, d.Table)
	return api.Printable(fmt.Sprintf("%s was %s at %s.", table, verb, d.Before.Format(mistakeLayout)))
}

// isNamed reads a name as the restore does: as in SQL or literally. Without a schema, it never means the copy of an earlier restore.
func isNamed(d drops.Drop, name string) bool {
	if d.Table == "" {
		return false
	}
	schema, table := parseTableName(name)
	isQualified := name == d.Schema+"."+d.Table || schema == d.Schema && table == d.Table
	isBare := name == d.Table || schema == "" && table == d.Table
	return isQualified || isBare && !tablerestore.IsSchemaOfCopies(d.Schema)
}

// searchText returns a part of "schema.table" for every table that the name can mean.
func searchText(name string) string {
	schema, table := parseTableName(name)
	switch {
	case table == "":
		return name
	case schema == "" || strings.Contains(name, `"`):
		return table
	}
	return schema + "." + table
}

var tableNamePattern = regexp.MustCompile(`^(?:("(?:[^"]|"")+"|[^".\s]+)\.)?("(?:[^"]|"")+"|[^".\s]+)$`)

// parseTableName reads a name in SQL syntax. It returns no table for other text.
func parseTableName(name string) (schema, table string) {
	parts := tableNamePattern.FindStringSubmatch(name)
	if parts == nil {
		return "", ""
	}
	return unquoteIdentifier(parts[1]), unquoteIdentifier(parts[2])
}

func unquoteIdentifier(text string) string {
	if !strings.HasPrefix(text, `"`) {
		return strings.ToLower(text)
	}
	return strings.ReplaceAll(text[1:len(text)-1], `""`, `"`)
}
