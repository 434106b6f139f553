package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strings"

	"github.com/urfave/cli/v2"

	"pgha/internal/base/host"
	"pgha/internal/model/config"
	"pgha/internal/node/install"
	"pgha/internal/ui/doctor"
)

func doctorCommand() *cli.Command {
	return &cli.Command{
		Name:  "doctor",
		Usage: "check the nodes for problems and show how to fix them",
		Description: "Changes nothing without --fix. While the daemon is down, only this host is checked.\n" +
			"Exit status: 0 no problems, 1 warnings, 2 critical, 3 unknown.",
		Flags: []cli.Flag{
			&cli.StringSliceFlag{Name: "node", Usage: "check only `NODE`; may be repeated"},
			&cli.BoolFlag{Name: "all", Usage: "also show passed checks and secondary findings"},
			&cli.BoolFlag{Name: "fix", Usage: "apply the safe fixes, after confirmation"},
			&cli.BoolFlag{Name: "data", Usage: "instead of the other checks, read all pages on all data nodes and compare the copies"},
			yesFlag, jsonFlag,
		},
		Action: func(c *cli.Context) error { return withUnknownExitStatus(runDoctor(c)) },
		Subcommands: []*cli.Command{{
			Name: "explain", ArgsUsage: "[ID]", Usage: "explain a check and how to fix what it finds; without ID, list all",
			Action: explainCheck,
			BashComplete: func(c *cli.Context) {
				for _, check := range doctor.Checks() {
					fmt.Fprintln(c.App.Writer, check.ID)
				}
			},
		}},
	}
}

func runDoctor(c *cli.Context) error {
	if err := host.CheckRoot(); err != nil {
		return err
	}
	if c.Bool("data") {
		return verifyData(c)
	}
	diagnose := func() (doctor.Report, error) {
		return doctor.RunLocal(c.Context, config.DefaultPaths(), install.CheckStart, c.StringSlice("node")...)
	}
	fixedAccess, err := fixAccess(c)
	if err != nil {
		return err
	}
	r, err := diagnose()
	if err == nil && c.Bool("fix") && (!fixedAccess || len(doctor.Repairs(r)) > 0) {
		var repaired bool
		if repaired, err = applyRepairs(c, r); repaired && err == nil {
			r, err = diagnose()
		}
	}
	if err != nil {
		return err
	}
	if c.Bool("json") {
		err = printJSON(c.App.Writer, r)
	} else {
		doctor.Print(c.App.Writer, r, c.Bool("all"))
	}
	if code := r.Worst.ExitCode(); err == nil && code != 0 {
		return exitError{code: code}
	}
	return err
}

// fixAccess applies the start's rules for modes and owners, with --fix and after confirmation. It needs no daemon, and precedes the
// other repairs, which may start one.
func fixAccess(c *cli.Context) (fixed bool, err error) {
	if !c.Bool("fix") {
		return false, nil
	}
	return install.FixAccess(config.DefaultPaths(), func(found []string) error {
		fmt.Fprintf(os.Stderr, "these modes and owners would be corrected:\n  %s\n", strings.Join(found, "\n  "))
		return confirm(c.Context, c.Bool("yes"), "Do you trust the contents of these files?")
	})
}

// applyRepairs runs the safe repair commands after confirmation and reports whether any ran.
func applyRepairs(c *cli.Context, r doctor.Report) (bool, error) {
	repairs := doctor.Repairs(r)
	if len(repairs) == 0 {
		fmt.Fprintln(os.Stderr, "--fix has no safe fix to apply from this host")
		return false, nil
	}
	fmt.Fprintln(os.Stderr, "these commands would be run:")
	for _, m := range repairs {
		fmt.Fprintf(os.Stderr, "  %s   [%s]\n", strings.Join(m.Command, " "), m.ID)
	}
	if err := confirm(c.Context, c.Bool("yes"), "Run them?"); err != nil {
		return false, err
	}
	for _, m := range repairs {
		if err := runRepairCommand(c.Context, m.Command); err != nil {
			return true, fmt.Errorf("%s: %w", strings.Join(m.Command, " "), err)
		}
	}
	return true, nil
}

// runRepairCommand runs argv with its output on stderr, because stdout is reserved for the report.
func runRepairCommand(ctx context.Context, argv []string) error {
	path := argv[0]
	if path == "pgha" {
		self, err := os.Executable()
		if err != nil {
			return fmt.Errorf("find own binary: %w", err)
		}
		path = self
	}
	cmd := exec.CommandContext(ctx, path, argv[1:]...)
	cmd.Stdout, cmd.Stderr = os.Stderr, os.Stderr
	return cmd.Run()
}

func explainCheck(c *cli.Context) error {
	switch c.NArg() {
	case 0:
		group := ""
		for _, check := range doctor.Checks() {
			if check.Group != group {
				group = check.Group
				fmt.Fprintln(c.App.Writer, group)
			}
			fmt.Fprintf(c.App.Writer, "  %-22s %s\n", check.ID, check.Subject)
		}
		return nil
	case 1:
		check, err := doctor.Find(c.Args().First())
		if err == nil {
			doctor.Explain(c.App.Writer, check)
		}
		return err
	}
	return fmt.Errorf("explain takes one ID, but was given %d arguments", c.NArg())
}
