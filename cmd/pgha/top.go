package main

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/pg/activity"
	"pgha/internal/ui/top"
)

func topCommand() *cli.Command {
	return &cli.Command{
		Name:        "top",
		Usage:       "show sessions, lock waits and slow queries; cancel or terminate a session",
		Description: "Run it as root on a data node. In a terminal, the list of sessions refreshes every two seconds.",
		UsageText:   "pgha top\npgha top --queries --sort mean\npgha top --since 1h\npgha top --at 03:12\npgha top --terminate 4711",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "node", Usage: "use the data node `NAME`", DefaultText: "the primary"},
			&cli.BoolFlag{Name: "once", Usage: "print the sessions once, also in a terminal"},
			&cli.BoolFlag{Name: "all", Usage: "include the sessions and queries of pgha and Patroni"},
			&cli.BoolFlag{Name: "queries", Usage: "print the 50 slowest queries"},
			&cli.StringFlag{Name: "sort", Value: "total", Usage: "sort --queries by `COLUMN`: total, mean, max or calls"},
			&cli.StringFlag{Name: "at", Usage: "print all data nodes' active sessions at `TIME`, such as 15:04, or 10m for ten minutes ago"},
			&cli.StringFlag{Name: "since", Usage: "summarize all data nodes' load since `TIME` by wait, query and user"},
			&cli.StringFlag{Name: "until", Usage: "end the period of --since at `TIME`", DefaultText: "now"},
			&cli.StringFlag{Name: "cancel", Usage: "cancel the running query of the session `PID`"},
			&cli.StringFlag{Name: "terminate", Usage: "close the session `PID` and roll back its transaction"},
			yesFlag, jsonFlag, dryRunFlag,
		},
		Action: runTop,
	}
}

func runTop(c *cli.Context) error {
	req := api.TopRequest{Node: c.String("node"), All: c.Bool("all")}
	signals, queries := c.IsSet("cancel") || c.IsSet("terminate"), c.Bool("queries")
	switch {
	case c.IsSet("at") || c.IsSet("since") || c.IsSet("until"):
		return runTopHistory(c)
	case signals && queries || c.IsSet("cancel") && c.IsSet("terminate"):
		return errors.New("--queries, --cancel and --terminate exclude each other: use one of them")
	case c.IsSet("sort") && !queries:
		return errors.New("--sort applies only to queries: add --queries")
	case !slices.Contains([]string{"total", "mean", "max", "calls"}, c.String("sort")):
		return fmt.Errorf("--sort %q is not a column: use total, mean, max or calls", c.String("sort"))
	case signals:
		return signalSession(c, c.String("cancel")+c.String("terminate"), c.IsSet("terminate"))
	case queries:
		req.Queries = c.String("sort")
	}
	read := func() (api.Top, error) { return localClient().Top(c.Context, req) }
	t, err := read()
	switch {
	case err != nil:
		return err
	case c.Bool("json"):
		return outputJSON(c, t)
	case queries || c.Bool("once") || !isTerminal(os.Stdin) || !isTerminal(os.Stdout) || isDumbTerminal(os.Getenv("TERM")):
		fmt.Fprintln(c.App.Writer, strings.Join(top.Lines(t), "\n"))
		return nil
	}
	return top.RunLive(c.Context, t, read)
}

// signalSession builds the plan itself, so that the confirmed node and session are exactly those in the request.
func signalSession(c *cli.Context, pidText string, terminate bool) error {
	pid, err := strconv.Atoi(pidText)
	if err != nil || pid <= 0 {
		return fmt.Errorf("%q is not a PID: use a number from the first column of pgha top", pidText)
	}
	t, err := localClient().Top(c.Context, api.TopRequest{Node: c.String("node"), PID: pid, All: true})
	if err != nil {
		return err
	}
	s, err := activity.Find(t.Sessions, pid, time.Time{})
	if err != nil {
		return fmt.Errorf("%s: %w", t.Node, err)
	}
	req := api.SignalRequest{Node: t.Node, PID: pid, Started: s.Started, Terminate: terminate}
	plan, err := req.Plan(s)
	if err != nil {
		return err
	}
	if isDryRun(c) {
		return printDryRun(c, plan)
	}
	if err := confirm(c.Context, canSkipPrompt(c), fmt.Sprintf("%sLast query: %s\nContinue?", plan, api.Printable(s.Query))); err != nil {
		return err
	}
	return performAndPrint(c, api.OpSignalSession, req, nil)
}
