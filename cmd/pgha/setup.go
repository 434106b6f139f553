package main

import (
	"context"
	"errors"
	"io"
	"os"

	"github.com/urfave/cli/v2"

	"pgha/internal/base/apt"
	"pgha/internal/model/config"
	"pgha/internal/node/install"
	"pgha/internal/setup"
	"pgha/internal/ui/doctor"
)

var (
	pgdgMirrorFlag = &cli.StringFlag{Name: "pgdg-mirror", Usage: "`URL` of PGDG's apt repository, for a PostgreSQL version that apt lacks",
		DefaultText: apt.DefaultPGDGMirror}
	pgdgKeyFlag = &cli.StringFlag{Name: "pgdg-key", Usage: "`FILE` with the public key of that mirror", DefaultText: "PGDG's key"}
)

// nodeFlags returns the flags that init and join share.
func nodeFlags() []cli.Flag {
	return []cli.Flag{
		dryRunFlag,
		&cli.StringFlag{Name: "name", Usage: "this node's `NAME` (a-z, 0-9, _); default: the host's name"},
		&cli.StringFlag{Name: "address", Usage: "`IP` at which the other nodes reach this one; default: " +
			"the source address of the default route, or for join of the route to the cluster"},
		&cli.StringSliceFlag{Name: "san", Usage: "another `NAME` or IP that clients connect to, such as the load balancer's (repeatable)"},
		&cli.StringSliceFlag{Name: "port", Usage: "override a port with `NAME=N`; names: " + config.PortNames()},
		&cli.StringFlag{Name: "memory", Usage: "tune PostgreSQL for this much RAM, such as `4GB`; default: all RAM"},
		&cli.BoolFlag{Name: "no-service", Usage: "run in the foreground instead of as a systemd unit"},
		pgdgMirrorFlag, pgdgKeyFlag, yesFlag, jsonFlag,
	}
}

func nodeOptions(c *cli.Context) setup.NodeOptions {
	return setup.NodeOptions{
		Name: c.String("name"), Address: c.String("address"), Memory: c.String("memory"),
		SANs: c.StringSlice("san"), Ports: c.StringSlice("port"),
	}
}

// prompter implements setup.Prompter on the terminal.
type prompter struct {
	c           *cli.Context
	progress    *progress
	printResult func(*cli.Context, setup.Result) error
}

func (p prompter) Progress(format string, args ...any) { p.progress.printf(format, args...) }

func (p prompter) Warn(err error) {
	p.progress.endOneLine()
	say(os.Stderr, "pgha: %v", err)
}

// Locked protects a command with --yes from here on. While it only waits for another one, it ends with its terminal.
func (p prompter) Locked() {
	if canSkipPrompt(p.c) {
		outliveTerminal()
	}
}

func (p prompter) Confirm(question string) error {
	p.progress.endOneLine()
	err := confirmAndOutlive(p.c.Context, canSkipPrompt(p.c), question)
	// The steps of the other set-ups say what they have found, and a later question refers to that.
	takesOverData := p.c.IsSet("restore") || p.c.IsSet("restore-file") || p.c.IsSet("adopt")
	if name := commandName(p.c); name == "join" || name == "init" && !takesOverData {
		p.progress.beginOneLine(isVerbose(p.c))
	}
	return err
}

func (p prompter) CheckConfirm() error {
	return confirm(p.c.Context, canSkipPrompt(p.c) || isTerminal(os.Stdin), "")
}

func (p prompter) Ready(r setup.Result) error {
	p.progress.endOneLine()
	if !r.Repeated {
		return p.printResult(p.c, r)
	}
	return outputResult(p.c, r, "This host is node %s of cluster %q already: see pgha status\n", r.Node, r.Cluster)
}

// setupAction returns an action that calls run with a Setup for the common flags, and prints the plan of a dry run.
func setupAction(run func(*cli.Context, *setup.Setup) error, printResult func(*cli.Context, setup.Result) error) cli.ActionFunc {
	return func(c *cli.Context) error { return prompter{c, newProgress(), printResult}.runSetup(run) }
}

func (p prompter) runSetup(run func(*cli.Context, *setup.Setup) error) error {
	s := setup.New(p)
	s.Command = "pgha " + commandName(p.c)
	s.DryRun = isDryRun(p.c)
	s.PGDG = apt.PGDG{Mirror: p.c.String(pgdgMirrorFlag.Name), KeyFile: p.c.String(pgdgKeyFlag.Name)}
	if err := s.PGDG.Validate(); err != nil {
		return err
	}
	s.Diagnose = func(ctx context.Context) error {
		failure, err := doctor.DiagnoseDaemon(ctx, s.Paths, install.CheckStart, false)
		if err != nil {
			return err
		}
		return failure.Err()
	}
	if p.c.Bool("no-service") {
		// The terminal shows the progress, so the daemon logs only to its file.
		s.Foreground = func(ctx context.Context) error { return runNode(ctx, s.Paths, io.Discard) }
	}
	err := run(p.c, s)
	p.progress.endOneLine()
	s.Unlock(err)
	if dry, ok := errors.AsType[setup.DryRunError](err); ok {
		return printDryRun(p.c, dry.Plan)
	}
	return err
}
