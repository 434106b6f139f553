package main

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/host/logs"
	"pgha/internal/model/config"
)

func logsCommand() *cli.Command {
	return &cli.Command{
		Name:      "logs",
		Usage:     "show the log of this node or of several, or of one COMPONENT",
		ArgsUsage: "[" + strings.Join(logs.Components, "|") + "]",
		Description: "Without a COMPONENT, shows all logs except the session logs of PostgreSQL and HAProxy.\n" +
			"audit shows logins, failed logins and DDL on all nodes, with the address of each client.\n" +
			"Works while the local daemon is down.",
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "all-nodes", Aliases: []string{"a"}, Usage: "merge the logs of all nodes by time"},
			&cli.StringSliceFlag{Name: "node", Usage: "show the log of node `NAME`; may be repeated"},
			&cli.BoolFlag{Name: "follow", Aliases: []string{"f"}, Usage: "follow new lines"},
			&cli.IntFlag{Name: "lines", Aliases: []string{"n"}, Value: 50, Usage: "number of `LINES` to show; all with --since"},
			&cli.StringFlag{Name: "since", Aliases: []string{"S"},
				Usage: "start at `TIME`, such as 2h, 15:04, 2026-01-31 or 2026-01-31T12:00:00Z"},
			&cli.StringFlag{Name: "until", Aliases: []string{"U"}, Usage: "up to `TIME`"},
			&cli.StringFlag{Name: "level", Aliases: []string{"p"}, Usage: "debug, info, warn or error: this `LEVEL` and above"},
			jsonFlag,
		},
		BashComplete: func(c *cli.Context) { fmt.Fprintln(c.App.Writer, strings.Join(logs.Components, "\n")) },
		Action:       showLogs,
	}
}

func showLogs(c *cli.Context) error {
	if c.NArg() > 1 {
		return fmt.Errorf("logs takes one component, but was given %d arguments", c.NArg())
	}
	q, err := logQuery(c, time.Now())
	if err != nil {
		return err
	}
	if q.Component == logs.Audit {
		return showAudit(c, q)
	}
	sources, err := logSources(config.DefaultPaths(), q.Component, c.Bool("all-nodes"), c.StringSlice("node"))
	if err != nil {
		return err
	}
	show := func(r logs.Record) {
		if c.Bool("json") {
			fmt.Fprintf(c.App.Writer, "%s\n", r.JSON())
			return
		}
		fmt.Fprintln(c.App.Writer, r.Text())
	}
	return logs.Aggregate(c.Context, sources, q, show, reportLogAvailability)
}

// reportLogAvailability prints to stderr that a node's log is unreadable, or readable again if err is nil.
func reportLogAvailability(name string, err error) {
	if name != "" {
		name = " of " + name
	}
	if err == nil {
		fmt.Fprintf(os.Stderr, "pgha: the log%s can be read again\n", name)
		return
	}
	fmt.Fprintf(os.Stderr, "pgha: the log%s cannot be read: %v\n", name, err)
}

func logQuery(c *cli.Context, now time.Time) (logs.Query, error) {
	if c.Int("lines") < 0 {
		return logs.Query{}, errors.New("--lines must not be negative")
	}
	component := c.Args().First()
	if component == api.PartPostgres { // the name that status and upgrade use
		component = logs.Postgres
	}
	q := logs.Query{Component: component, Lines: c.Int("lines"), Follow: c.Bool("follow")}
	var errs [3]error
	q.Since, errs[0] = parseTime("since", c.String("since"), now)
	q.Until, errs[1] = parseTime("until", c.String("until"), now)
	q.Level, errs[2] = logs.ParseLevel(c.String("level"))
	if err := errors.Join(errs[:]...); err != nil {
		return q, err
	}
	if c.IsSet("since") && !c.IsSet("lines") {
		q.Lines = logs.MaxLines
	}
	return q, q.Check()
}

// logSources returns the log sources of the requested nodes, by default only the local node.
func logSources(p config.Paths, component string, all bool, names []string) ([]logs.Source, error) {
	if all && len(names) > 0 {
		return nil, errors.New("use --all-nodes or --node, not both")
	}
	if !all && len(names) == 0 {
		return []logs.Source{{Read: p.LogFiles().Stream}}, nil
	}
	members, err := api.OpenMembers(p)
	if err != nil {
		return nil, err
	}
	known := members.Names()
	for _, name := range names {
		if !slices.Contains(known, name) {
			return nil, fmt.Errorf("there is no node %q: the cluster has %s", name, strings.Join(known, ", "))
		}
	}
	if all {
		names = known
	}
	return memberLogs(p, members, names, all && component == logs.Postgres), nil
}

// memberLogs returns the log sources of the named members. dataOnly omits the witnesses, which have no PostgreSQL.
func memberLogs(p config.Paths, members *api.Members, names []string, dataOnly bool) (out []logs.Source) {
	for _, name := range names {
		switch {
		case dataOnly && members.Witness(name):
		case slices.ContainsFunc(out, func(s logs.Source) bool { return s.Node == name }):
		case name == members.Self:
			out = append(out, logs.Source{Node: name, Read: p.LogFiles().Stream})
		default:
			out = append(out, logs.Source{Node: name, Read: members.Logs(name)})
		}
	}
	return out
}
