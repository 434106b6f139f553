package main

import (
	"errors"
	"fmt"
	"html/template"
	"io"
	"os"
	"time"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/assets"
)

func drillCommand() *cli.Command {
	return &cli.Command{
		Name:  "drill",
		Usage: "test a failover on this cluster, and report downtime and data loss",
		UsageText: "pgha drill --fault isolate -o drill.html\n" +
			"pgha drill --watch   # you power off the primary",
		Description: "Run it on a replica. The exit status is 1 if the verdict is FAILED.",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "fault", Value: api.DrillSwitchover, Usage: "the primary's `FAULT`: switchover, crash or isolate"},
			&cli.BoolFlag{Name: "watch", Usage: "only measure, while you cause the failure"},
			&cli.DurationFlag{Name: "wait", Value: 15 * time.Minute, Usage: "wait this long for a new primary, and again for redundancy"},
			&cli.StringFlag{Name: "output", Aliases: []string{"o"}, Usage: "also write the report as HTML to the new `FILE`"},
			yesFlag, jsonFlag, dryRunFlag,
		},
		Action: runDrill,
	}
}

func runDrill(c *cli.Context) error {
	req := api.DrillRequest{Fault: c.String("fault"), Wait: c.Duration("wait")}
	if c.Bool("watch") {
		if c.IsSet("fault") {
			return errors.New("--watch injects no fault: use either --watch or --fault")
		}
		req.Fault = api.DrillWatch
	}
	if isDryRun(c) {
		return showPlan(c, api.OpDrill, req)
	}
	path := c.String("output")
	if c.IsSet("output") { // find a bad path before the outage
		if err := writeDrillPage(path, api.DrillReport{}); err != nil {
			return err
		}
		if err := os.Remove(path); err != nil {
			return err
		}
	}
	if err := confirmPlan(c, api.OpDrill, req); err != nil {
		return err
	}
	p := newProgress()
	r, raw, err := runOperation(c.Context, api.OpDrill, req, req.Timeout(), stepPrinter(isVerbose(c), p.printf))
	if err != nil {
		return err
	}
	if c.Bool("json") {
		err = outputJSON(c, raw)
	} else {
		printDrill(c.App.Writer, r)
	}
	if path != "" {
		err = errors.Join(err, writeDrillPage(path, r))
	}
	if err == nil && !r.Passed {
		return exitError{code: 1}
	}
	return err
}

func printDrill(w io.Writer, r api.DrillReport) {
	fmt.Fprintln(w)
	for _, row := range r.Rows() {
		fmt.Fprintf(w, "%-17s %s\n", row[0], api.Printable(row[1]))
	}
	list := func(title string, lines []string) {
		fmt.Fprintf(w, "\n%s\n", title)
		for _, line := range lines {
			fmt.Fprintf(w, "  %s\n", api.Printable(line))
		}
	}
	list("Not proven by this drill:", r.NotProven)
	list(r.Verdict(), r.Failures)
}

// writeDrillPage never replaces a file, which may be the only record of an earlier drill.
func writeDrillPage(path string, r api.DrillReport) error {
	page, err := template.ParseFS(assets.Templates, "drill.html.tmpl")
	if err != nil {
		return fmt.Errorf("parse the report's template: %w", err)
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if err != nil {
		return fmt.Errorf("cannot create the report: %w: give --output a new file in an existing directory", err)
	}
	return errors.Join(page.Execute(f, r), f.Close())
}
