package main

import (
	"errors"
	"fmt"
	"html/template"
	"io"
	"os"
	"slices"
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
	p.beginOneLine(isVerbose(c))
	r, raw, err := runOperation(c.Context, api.OpDrill, req, req.Timeout(), stepPrinter(isVerbose(c), p.printf))
	p.endOneLine()
	if err != nil {
		return err
	}
	if c.Bool("json") {
		err = outputJSON(c, raw)
	} else {
		printDrill(c.App.Writer, r, isVerbose(c))
	}
	if path != "" {
		err = errors.Join(err, writeDrillPage(path, r))
	}
	if err == nil && !r.Passed {
		return exitError{code: 1}
	}
	return err
}

// briefDrillRows returns the labels of the rows that a reader needs without --verbose.
func briefDrillRows(r api.DrillReport) []string {
	labels := []string{"Fault", "Downtime (RTO)", "Data loss (RPO)", "Redundancy"}
	if r.Application == nil {
		labels = append(labels, "Cluster recovery")
	}
	return labels
}

// printDrill prints the report, and last the verdict. A failed drill has all its rows, because they may explain the failure.
func printDrill(w io.Writer, r api.DrillReport, verbose bool) {
	fmt.Fprintln(w)
	for _, row := range r.Rows() {
		if verbose || !r.Passed || slices.Contains(briefDrillRows(r), row[0]) {
			fmt.Fprintf(w, "%-17s %s\n", row[0], api.Printable(row[1]))
		}
	}
	list := func(title string, lines []string) {
		fmt.Fprintf(w, "\n%s\n", title)
		for _, line := range lines {
			fmt.Fprintf(w, "  %s\n", api.Printable(line))
		}
	}
	if verbose {
		list("Not proven by this drill:", r.NotProven)
	} else {
		fmt.Fprintln(w, "\nThe drill has used its own client: check that your applications reconnected.")
		if r.Replication == "async" {
			fmt.Fprintln(w, "Replication is asynchronous, so they may have lost commits.")
		}
		fmt.Fprintln(w, "With --verbose or --output, a drill lists all that it does not prove.")
	}
	if r.Passed {
		list(fmt.Sprintf("%s: %s took over from %s, and stays the primary.", r.Verdict(), r.NewPrimary, r.OldPrimary), nil)
	} else {
		list(r.Verdict(), r.Failures)
	}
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
