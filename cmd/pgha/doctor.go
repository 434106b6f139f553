package main

import (
	"fmt"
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
			"Also shows the checklist for production, which does not affect the exit status.\n" +
			"Exit status: 0 no problems, 1 warnings, 2 critical, 3 unknown.",
		Flags: []cli.Flag{
			&cli.StringSliceFlag{Name: "node", Usage: "check only `NODE`; may be repeated"},
			&cli.BoolFlag{Name: "all", Usage: "also show passed checks and secondary findings"},
			&cli.BoolFlag{Name: "fix", Usage: "repair this host and start pgha, after confirmation"},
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
	r, err := diagnose()
	if c.Bool("fix") {
		paths := config.DefaultPaths()
		fixed, fixErr := fixHost(c, fixInput{paths: paths, report: r, isDown: isDaemonDown(c.Context, paths)})
		if fixErr != nil {
			return fixErr
		}
		if fixed {
			r, err = diagnose()
		}
	}
	if err != nil {
		return err
	}
	if c.Bool("json") {
		err = printJSON(c.App.Writer, r)
	} else {
		printDoctor(screenOf(c.App.Writer), r, c.Bool("all"))
	}
	if code := r.Worst.ExitCode(); err == nil && code != 0 {
		return exitError{code: code}
	}
	return err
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
			showMarkdown(c.Context, c.App.Writer, check.Explain())
		}
		return err
	}
	return fmt.Errorf("explain takes one ID, but was given %d arguments", c.NArg())
}

// printDoctor repeats the report's first line, which has the result, if that has scrolled off the terminal.
func printDoctor(w screen, r doctor.Report, showAll bool) {
	var text strings.Builder
	doctor.PrintWrapped(&text, r, showAll, doctor.Width(w.width))
	lines := strings.Split(strings.TrimSuffix(text.String(), "\n"), "\n")
	if w.height > 0 && w.countRows(lines) >= w.height {
		lines = append(lines, "", lines[0])
	}
	w.printLines(lines)
}
