package main

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/model/config"
	"pgha/internal/pg/collation"
)

func collationCommand() *cli.Command {
	return &cli.Command{
		Name: "collation", Usage: "check for collation changes and rebuild the affected indexes",
		Description: "An OS upgrade can change collations: indexes then miss rows and allow duplicates.\n" +
			"Without a subcommand, this compares the recorded collation versions with those of all data nodes.",
		Flags:  []cli.Flag{jsonFlag},
		Action: queryAction((*api.Local).Collations, printCollations),
		Subcommands: []*cli.Command{
			{
				Name: "refresh", ArgsUsage: "[DATABASE]", Usage: "record the new collation versions where the sort order is unchanged",
				Flags:  []cli.Flag{timeoutFlag, jsonFlag, dryRunFlag},
				Action: collationAction(api.OpCollationRefresh),
			},
			{
				Name: "reindex", ArgsUsage: "[DATABASE]", Usage: "rebuild, online, the indexes whose collation may have changed",
				Description: "Rebuilds one index at a time, then records the new collation versions. After an interruption,\n" +
					"repeat the command to resume. Duplicate rows are reported, not deleted.",
				Flags: []cli.Flag{
					&cli.DurationFlag{Name: "timeout", DefaultText: noTimeout,
						Usage: "stop after this long; rebuilt indexes are kept"},
					yesFlag, jsonFlag, dryRunFlag,
				},
				Action: collationAction(api.OpCollationReindex),
			},
		},
	}
}

// collationAction returns an action that refreshes or reindexes the named database, or all databases.
func collationAction(op api.Op[api.CollationRequest, api.CollationResult]) cli.ActionFunc {
	return func(c *cli.Context) error {
		if c.NArg() > 1 {
			return fmt.Errorf("%s takes one DATABASE at most: omit it for all databases", commandName(c))
		}
		req := api.CollationRequest{Database: c.Args().First()}
		if op == api.OpCollationReindex {
			return confirmAndPrint(c, op, req, nil)
		}
		return performAndPrint(c, op, req, nil)
	}
}

func printCollations(w io.Writer, list api.Collations) error {
	for _, name := range slices.Sorted(maps.Keys(list.Silent)) {
		fmt.Fprintf(os.Stderr, "pgha: %s does not answer: %s\n", name, list.Silent[name])
	}
	if len(list.Collations) == 0 {
		fmt.Fprintln(w, "No collation has changed in any database.")
		return nil
	}
	t := newTable(w)
	fmt.Fprintln(t, "DATABASE\tLOCALE\tRECORDED\tINSTALLED\tORDER\tINDEXES")
	for _, o := range list.Collations {
		var hosts []string
		for _, name := range slices.Sorted(maps.Keys(o.Nodes)) {
			hosts = append(hosts, name+" "+o.Nodes[name])
		}
		indexes := fmt.Sprintf("%d (%s)", o.Indexes, config.FormatBytes(uint64(o.Bytes)))
		order := map[collation.Change]string{collation.Same: "the same", collation.Changed: "CHANGED"}[o.Change]
		fmt.Fprintln(t,
			strings.Join([]string{o.Database, o.Locale, o.Library + " " + o.Recorded,
				strings.Join(hosts, ", "), cmp.Or(order, "unknown"), indexes}, "\t"))
	}
	if err := t.Flush(); err != nil {
		return fmt.Errorf("print: %w", err)
	}
	for _, o := range list.Collations {
		if o.Change == collation.Same {
			continue
		}
		for _, rule := range o.Rules {
			fmt.Fprintf(w, "In %s, %s depends on this collation and is not fixed by reindexing.\n",
				api.Printable(o.Database), api.Printable(rule))
		}
		if o.Change == collation.Unknown && o.Indexes > 0 {
			fmt.Fprintf(w, "Use amcheck to see whether a change of %s affects the data in %s: pgha help collation\n",
				o.Locale, api.Printable(o.Database))
		}
	}
	for _, line := range list.ToDo {
		say(w, "-> %s", api.Printable(line))
	}
	return nil
}
