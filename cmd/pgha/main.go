// Command pgha runs PostgreSQL on two VMs and a witness so that it survives
// the loss of any one of them.
//
// Each command has a file: its flags, its questions, and how it tells the result. None
// knows of another, and what they do is done in the packages that they call; so this one
// is as large as there are commands.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/lab"
	"pgha/internal/model/cluster"
	"pgha/internal/ops/upgrade"
)

func main() {
	lab.MaybeInit() // does not return in the first process of a lab's host
	os.Exit(run(os.Args))
}

// exitError carries an exit status of its own, and what to say; with a nil err
// everything has been said.
type exitError struct {
	code int
	err  error
}

func (e exitError) Error() string {
	if e.err == nil {
		return fmt.Sprintf("exit status %d", e.code)
	}
	return e.err.Error()
}

func (e exitError) Unwrap() error { return e.err }

func run(args []string) int {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	app := newApp()
	err := app.RunContext(ctx, flagsFirst(app, args))
	if err == nil {
		return 0
	}
	if next := (*upgrade.Reexec)(nil); errors.As(err, &next) {
		err = next.Exec(ctx) // comes back only when it fails
	}
	exit := exitError{code: 1, err: err}
	errors.As(err, &exit)
	if exit.err != nil {
		fmt.Fprintln(os.Stderr, "pgha: "+err.Error())
		if wantsJSON(args) && app.Metadata[jsonPrinted] == nil {
			_ = printJSON(app.Writer, failureOf(err)) // who does not read it has the status
		}
	}
	return exit.code
}

// failure is what programs get where a command has failed.
type failure struct {
	Error cluster.Error `json:"error"`
}

// failureOf tells an error to programs: by its code, if it is one that a cluster gives.
func failureOf(err error) failure {
	var refused *cluster.Error
	if errors.As(err, &refused) {
		return failure{cluster.Error{Code: refused.Code, Message: err.Error()}}
	}
	return failure{cluster.Error{Code: "failed", Message: err.Error()}}
}

// wantsJSON says whether the flag is among the arguments, wherever a command has failed.
func wantsJSON(args []string) bool {
	if end := slices.Index(args, "--"); end >= 0 {
		args = args[:end]
	}
	return slices.Contains(args, "--json") || slices.Contains(args, "-json") || slices.Contains(args, "--json=true")
}

func newApp() *cli.App {
	app := &cli.App{
		Name:    "pgha",
		Usage:   "PostgreSQL that survives the loss of a machine",
		Version: api.Version,
		Description: "On the first host:   pgha init\n" +
			"On the second host:  pgha join TOKEN\n" +
			"On a small third:    pgha join --witness TOKEN",
		EnableBashCompletion: true,
		HideVersion:          true, // it has a letter that other programs have for something else
		Flags:                []cli.Flag{&cli.BoolFlag{Name: "version", Usage: "print the version", DisableDefaultText: true}, cli.HelpFlag},
		// main prints errors, once.
		ExitErrHandler: func(*cli.Context, error) {},
		OnUsageError: func(c *cli.Context, err error, _ bool) error {
			return wrongFlag(err, c.App.VisibleFlags(), "see pgha help")
		},
		Commands: []*cli.Command{
			initCommand(), joinCommand(), upCommand(), statusCommand(), doctorCommand(), watchCommand(), configCommand(), tokenCommand(), psqlCommand(), logsCommand(), reportCommand(),
			certCommand(), runCommand(), resetCommand(), memberCommand(), leaveCommand(), demoCommand(), versionCommand(), completionCommand(), eventsCommand(), rotateCommand(),
			switchoverCommand(), failoverCommand(), pauseCommand(), resumeCommand(), maintenanceCommand(), upgradeCommand(), recoverCommand(), snapshotCommand(),
			restartCommand(), reloadCommand(), hostTaskCommand(), reinitCommand(), collationCommand(), dbCommand(), userCommand(), hardenCommand(), firewallCommand(),
			adminPasswordCommand(), scrapeTokenCommand(), pageCommand(), monitoringCommand(), withCheck(backupCommand()), restoreCommand(), backupChannelCommand(), heartCommand(),
		},
		Action: func(c *cli.Context) error {
			switch {
			case c.Args().Present():
				return noCommand(c.Args().First(), "pgha", c.App.Commands, "see pgha help")
			case c.Bool("version"):
				printVersion(c.App.Writer)
				return nil
			}
			return cli.ShowAppHelp(c)
		},
	}
	app.Commands = append(append(app.Commands, manual()...), helpCommand())
	for _, c := range app.Commands {
		plainUsageErrors(c)
		takeYes(c)
	}
	namePages(app.Commands)
	tidyHelp(app.Commands)
	return app
}

// plainUsageErrors has a wrong flag answered by one line instead of the help.
func plainUsageErrors(c *cli.Command) {
	wrong := func(err error) error {
		if c.Name == "status" || c.Name == "doctor" {
			return cannotTell(err)
		}
		return err
	}
	c.OnUsageError = func(ctx *cli.Context, err error, _ bool) error {
		return wrong(wrongFlag(err, ctx.Command.VisibleFlags(), fmt.Sprintf("see %s --help", ctx.Command.HelpName)))
	}
	var names []string
	for _, sub := range c.Subcommands {
		plainUsageErrors(sub)
		names = append(names, sub.Name)
	}
	if len(names) == 0 {
		if action := c.Action; c.ArgsUsage == "" && !c.Hidden { // a command that documents no arguments accepts none
			c.Action = func(ctx *cli.Context) error {
				if err := noArgs(ctx); err != nil {
					return wrong(err)
				}
				return action(ctx)
			}
		}
		return
	}
	alone, with := c.Action, "alone, or with"
	if alone == nil { // it only groups others
		alone, with = cli.ShowSubcommandHelp, "with"
	}
	c.Action = func(ctx *cli.Context) error {
		if ctx.Args().Present() { // none of these takes an argument of its own
			remedy := fmt.Sprintf("use %s %s one of %s", ctx.Command.HelpName, with, strings.Join(names, ", "))
			return wrong(noCommand(ctx.Args().First(), ctx.Command.HelpName, c.Subcommands, remedy))
		}
		return alone(ctx)
	}
}

var jsonFlag = &cli.BoolFlag{Name: "json", Usage: "print JSON"}
var yesFlag = &cli.BoolFlag{Name: "yes", Aliases: []string{"y"}, Usage: "do not ask"}

// needlessYes is yesFlag where nothing is asked.
var needlessYes = &cli.BoolFlag{Name: "yes", Aliases: []string{"y"}, Hidden: true}

// takeYes has a command that never asks take --yes as well: scripts pass it
// everywhere.
func takeYes(c *cli.Command) {
	for _, sub := range c.Subcommands {
		takeYes(sub)
	}
	if !c.SkipFlagParsing && !slices.Contains(c.Flags, cli.Flag(yesFlag)) {
		c.Flags = append(slices.Clone(c.Flags), needlessYes) // others may share the list
	}
}

// noArgs refuses arguments that a command would ignore.
func noArgs(c *cli.Context) error {
	if c.Args().Present() {
		return fmt.Errorf("%s takes no argument, but was given %q", commandName(c), c.Args().First())
	}
	return nil
}
