package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/base/host"
	"pgha/internal/host/harden"
	"pgha/internal/model/config"
	"pgha/internal/setup/hardenpg"
)

// exitHardenViolations is the exit status if check finds a violated rule, or apply leaves a violation for the operator to fix.
const exitHardenViolations = 2

var (
	profileFlag = &cli.StringFlag{Name: "profile", Value: string(harden.Server),
		Usage: "server: rules that are safe on a database host; strict: more rules, with documented side effects"}
	ruleFlag        = &cli.StringSliceFlag{Name: "rule", Usage: "only the rule with this `ID`, of either profile; may be repeated"}
	hardenForceFlag = &cli.BoolFlag{Name: "force", Usage: "continue even if files were edited since: apply keeps the additions, " +
		"revert deletes them"}
)

func hardenCommand() *cli.Command {
	return &cli.Command{
		Name:  "harden",
		Usage: "harden this host's OS for an audit, or revert the hardening",
		Description: "Hardens this host, and needs root and " + host.SupportedSystems() + ".\n" +
			"The rules for PostgreSQL change its settings on all nodes.\n" +
			"check and plan change nothing. apply saves the original state; revert restores it exactly.",
		Subcommands: []*cli.Command{
			{Name: "check", Usage: "check each rule; exit status 2 if any fails",
				Flags: []cli.Flag{profileFlag, ruleFlag, jsonFlag, verboseFlag}, Action: runHardenCheck},
			{Name: "plan", Usage: "show what apply would change, as a diff",
				Flags: []cli.Flag{profileFlag, ruleFlag, jsonFlag, hardenForceFlag}, Action: runHardenPlan},
			{Name: "apply", Usage: "enforce the rules and save the original state",
				Flags: []cli.Flag{profileFlag, ruleFlag, yesFlag, jsonFlag, hardenForceFlag, dryRunFlag}, Action: runHardenApply},
			{Name: "revert", Usage: "restore the exact state before apply",
				Flags: []cli.Flag{ruleFlag, yesFlag, hardenForceFlag, verboseFlag}, Action: runHardenRevert},
			{Name: "show", Usage: "explain a rule's purpose, references and side effects; without ID, list all",
				ArgsUsage: "[ID]", Flags: []cli.Flag{jsonFlag}, Action: runHardenShow},
		},
	}
}

// hardenHost returns the local host and the options that the flags select.
func hardenHost(c *cli.Context) (*harden.Host, harden.Options, error) {
	var o harden.Options
	if err := host.CheckRoot(); err != nil {
		return nil, o, err
	}
	o.IDs, o.Force = c.StringSlice("rule"), c.Bool("force")
	if c.Command.Name != "revert" {
		var err error
		o.Profile, err = harden.ParseProfile(c.String("profile"))
		if err != nil {
			return nil, o, err
		}
		for _, id := range o.IDs {
			if _, err := harden.Find(id); err != nil {
				return nil, o, err
			}
		}
	}
	h := harden.Local()
	if err := h.CheckSystem(o); err != nil {
		return nil, o, err
	}
	p := newProgress()
	h.Postgres = hardenpg.Open(c.Context, config.DefaultPaths(), func(ctx context.Context, req api.SettingsRequest) error {
		_, _, err := runOperation(ctx, api.OpConfig, req, 5*time.Minute, stepPrinter(isVerbose(c), p.printf))
		return err
	})
	if isVerbose(c) || c.Command.Name == "revert" { // only the steps of a revert name a directory that it has kept
		o.Logf = p.printf
	} else {
		o.OnRule = func(r harden.Rule) { p.printf("hardening: %s", r.Group) }
	}
	return h, o, nil
}

// hardenReport is the --json output of check and apply.
type hardenReport struct {
	harden.Report
	Drift []harden.Finding `json:"drift,omitempty"`
}

func runHardenCheck(c *cli.Context) error {
	h, o, err := hardenHost(c)
	if err != nil {
		return err
	}
	report, err := harden.Check(c.Context, h, o)
	if err != nil {
		return err
	}
	drift, err := harden.Drift(c.Context, h)
	if err != nil {
		return err
	}
	if c.Bool("json") {
		err = outputJSON(c, hardenReport{report, drift})
	} else {
		printBenchmarkNote(c.App.Writer)
		hardenView{o, isVerbose(c)}.printCheck(c.App.Writer, report, drift)
	}
	if err == nil && !report.IsCompliant() {
		err = exitError{code: exitHardenViolations}
	}
	return err
}

// printBenchmarkNote keeps an auditor from looking up the rules in the wrong benchmark.
func printBenchmarkNote(w io.Writer) {
	if host.LocalSystem().ID == host.Ubuntu {
		fmt.Fprintln(w, "The rules cite the CIS benchmarks for Debian; those for Ubuntu use other numbers.")
	}
}

func runHardenPlan(c *cli.Context) error {
	h, o, err := hardenHost(c)
	if err != nil {
		return err
	}
	changes, report, err := harden.Plan(c.Context, h, o)
	if err != nil {
		return err
	}
	if c.Bool("json") {
		return outputJSON(c, map[string]any{"changes": changes, "rules": report.Results})
	}
	for _, change := range changes {
		fmt.Fprintf(c.App.Writer, "# %s: %s\n", strings.TrimPrefix(change.Key, "path "), strings.Join(change.Rules, ", "))
		switch {
		case change.Conflict:
			fmt.Fprintf(c.App.Writer, "# edited after hardening, and skipped without --force:\n%s", change.Diff)
		case change.Diff != "":
			fmt.Fprint(c.App.Writer, change.Diff)
		default:
			fmt.Fprintln(c.App.Writer, change.Text)
		}
		fmt.Fprintln(c.App.Writer)
	}
	for _, r := range report.Results {
		if r.Status == harden.Failed {
			fmt.Fprintf(c.App.Writer, "FAILED %s: %s\n", r.ID, r.Note)
		}
	}
	fmt.Fprintf(c.App.Writer, "%d of %d rules are not met; apply makes %d changes\n",
		report.Count(harden.Noncompliant)+report.Count(harden.Failed), len(report.Results), len(changes))
	return nil
}

func runHardenApply(c *cli.Context) error {
	if isDryRun(c) {
		return runHardenPlan(c)
	}
	h, o, err := hardenHost(c)
	if err != nil {
		return err
	}
	changes, report, err := harden.Plan(c.Context, h, o)
	if err != nil {
		return err
	}
	if err := harden.CheckConflicts(changes); err != nil {
		return err
	}
	view := hardenView{o, isVerbose(c)}
	if len(changes) > 0 {
		if err := confirmAndOutlive(c.Context, c.Bool("yes"), view.applyQuestion(changes, report)); err != nil {
			return err
		}
		if report, err = harden.Apply(c.Context, h, o); err != nil {
			return err
		}
	}
	if c.Bool("json") {
		err = outputJSON(c, hardenReport{Report: report})
	} else {
		view.printApplied(c.App.Writer, report)
	}
	switch {
	case err != nil:
		return err
	case report.Count(harden.Failed)+report.Count(harden.Conflict) > 0:
		return exitError{code: 1}
	case !report.IsCompliant():
		return exitError{code: exitHardenViolations}
	}
	return nil
}

func runHardenRevert(c *cli.Context) error {
	h, o, err := hardenHost(c)
	if err != nil {
		return err
	}
	applied, err := harden.AppliedRules(h)
	if err != nil {
		return err
	}
	if len(applied) == 0 {
		return harden.ErrNoRecord
	}
	ids := o.IDs
	if err := harden.CheckApplied(ids, applied); err != nil {
		return err
	}
	if len(ids) == 0 {
		ids = applied
	}
	if err := confirmAndOutlive(c.Context, c.Bool("yes"), hardenView{o, isVerbose(c)}.revertQuestion(ids)); err != nil {
		return err
	}
	if err := harden.Revert(c.Context, h, o); err != nil {
		return err
	}
	fmt.Fprintf(c.App.Writer, "Reverted %s.\n", describeScope(ids))
	return nil
}

func runHardenShow(c *cli.Context) error {
	rules := harden.Rules()
	switch c.Args().Len() {
	case 0:
	case 1:
		rule, err := harden.Find(c.Args().First())
		if err != nil {
			return err
		}
		rules = []harden.Rule{rule}
	default:
		return errors.New("harden show takes one rule, or none to list all")
	}
	if c.Bool("json") {
		return outputJSON(c, rules)
	}
	for _, r := range rules {
		if c.Args().Len() == 0 {
			fmt.Fprintf(c.App.Writer, "%-6s %-32s %s\n", r.Profile, r.ID, r.Title)
			continue
		}
		fmt.Fprintf(c.App.Writer, "%s (profile %s)\n%s\n\nWhy:    %s\nSee:    %s\n",
			r.ID, r.Profile, r.Title, r.Why, strings.Join(r.Refs, ", "))
		if r.Risk != "" {
			fmt.Fprintf(c.App.Writer, "Notice: %s\n", r.Risk)
		}
		printBenchmarkNote(c.App.Writer)
		if r.Reboot {
			fmt.Fprintln(c.App.Writer, "Fully in force after the next boot.")
		}
	}
	return nil
}
