// Command pgha runs PostgreSQL on two VMs and a witness so that it survives the loss of any one of them.
//
// Each command has a file with its flags, prompts and output. Commands are independent of each other and leave the work to the
// packages that they call, so this package grows only with the number of commands.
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
	"pgha/internal/base/host"
	"pgha/internal/base/remedy"
	program "pgha/internal/base/run"
	"pgha/internal/lab/netlab"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/ops/upgrade"
)

func main() {
	netlab.RunIfInit() // does not return in a lab host's init process
	host.DisableDefaultProxy()
	program.HideLibraryVariables()
	cli.HelpPrinter = printHelp
	os.Exit(run(os.Args))
}

// exitError is an error with a specific exit status. A nil err means that all output is already printed.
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
	err := app.RunContext(ctx, reorderArgs(app, args))
	if err == nil {
		return 0
	}
	if reexec := (*upgrade.Reexec)(nil); errors.As(err, &reexec) {
		err = reexec.Exec(ctx) // returns only on failure
	}
	exit := exitError{code: 1, err: err}
	errors.As(err, &exit)
	if exit.err != nil && slices.Contains(args, "status") && hasFlag(args, "nagios") {
		// A monitoring system shows only the standard output.
		return pluginResult{state: pluginUnknown, text: err.Error()}.print(app.Writer)
	}
	if exit.err != nil {
		_, command := remedy.Split(err)
		fmt.Fprintln(os.Stderr, screenOf(os.Stderr).layOut("pgha: "+errorText(err, config.DefaultPaths()), command))
		if hasFlag(args, "json") && app.Metadata[jsonPrinted] == nil {
			_ = printJSON(app.Writer, newJSONError(err)) // the exit status still reports the failure
		}
	}
	return exit.code
}

// errorText returns the message for err. On a host that is not a node yet, it reports that instead of the missing daemon.
func errorText(err error, paths config.Paths) string {
	if errors.Is(err, api.ErrNotRunning) {
		if last := config.LastSetup(paths); last.Running {
			return last.Command + " is running on this host: see pgha status"
		}
		if _, stateErr := config.LoadState(paths); errors.Is(stateErr, config.ErrNoNode) {
			return stateErr.Error()
		}
	}
	return err.Error()
}

// jsonError is the --json output of a failed command.
type jsonError struct {
	Error cluster.Error `json:"error"`
	Next  api.NextSteps `json:"next_steps,omitempty"`
}

// newJSONError converts err, preserving the code of a cluster.Error.
func newJSONError(err error) jsonError {
	out := jsonError{Error: cluster.Error{Code: "failed", Message: err.Error()}}
	if clusterErr, ok := errors.AsType[*cluster.Error](err); ok {
		out.Error.Code = clusterErr.Code
	}
	if advised, ok := errors.AsType[advisedError](err); ok {
		out.Next = advised.next
	}
	return out
}

// hasFlag reports whether args set a Boolean flag. It works even if the command failed before parsing its flags.
func hasFlag(args []string, name string) bool {
	if end := slices.Index(args, "--"); end >= 0 {
		args = args[:end]
	}
	return slices.Contains(args, "--"+name) || slices.Contains(args, "-"+name) || slices.Contains(args, "--"+name+"=true")
}

func newApp() *cli.App {
	app := &cli.App{
		Name:    "pgha",
		Usage:   "high availability for PostgreSQL on two servers and a witness",
		Version: api.Version,
		Description: "On the first host:   pgha init\n" +
			"On the second host:  pgha join TOKEN\n" +
			"On a small third:    pgha join --witness TOKEN",
		EnableBashCompletion: true,
		HideVersion:          true, // the built-in flag claims -v, which usually means verbose
		Flags: []cli.Flag{&cli.BoolFlag{Name: "version", Usage: "print the version", DisableDefaultText: true},
			verboseFlag, cli.HelpFlag},
		// run prints errors, once.
		ExitErrHandler: func(*cli.Context, error) {},
		OnUsageError: func(c *cli.Context, err error, _ bool) error {
			return flagUsageError(err, c.App.VisibleFlags(), "see pgha help")
		},
		Commands: []*cli.Command{
			initCommand(), joinCommand(), upCommand(), statusCommand(), doctorCommand(), watchCommand(), topCommand(),
			configCommand(), tokenCommand(), psqlCommand(), logsCommand(), reportCommand(),
			certCommand(), runCommand(), resetCommand(), memberCommand(), leaveCommand(), demoCommand(),
			versionCommand(), completionCommand(), eventsCommand(), rotateCommand(),
			switchoverCommand(), withNextStep(failoverCommand()), drillCommand(),
			pauseCommand(api.OpPause, "switch automatic failover off, until pgha resume"),
			pauseCommand(api.OpResume, "switch automatic failover on again"),
			maintenanceCommand(), upgradeCommand(), withNextStep(recoverCommand()),
			withNextStep(siteCommand()), withNextStep(snapshotCommand()),
			restartCommand(), rebootCommand(), updatesCommand(), reloadCommand(), hostTaskCommand(),
			withNextStep(reinitCommand()), collationCommand(),
			dbCommand(), userCommand(), importCommand(), hardenCommand(), firewallCommand(),
			notifyCommand(),
			adminPasswordCommand(), scrapeTokenCommand(), pageCommand(), monitoringCommand(), backupCommand(),
			withNextStep(restoreCommand()), backupChannelCommand(), heartbeatCommand(), operationCommand(),
		},
		Action: func(c *cli.Context) error {
			switch {
			case c.Args().Present():
				return unknownCommandError(c.Args().First(), "pgha", c.App.Commands, "see pgha help")
			case c.Bool("version"):
				fmt.Fprint(c.App.Writer, versionLine())
				return nil
			}
			return cli.ShowAppHelp(c)
		},
	}
	app.Commands = append(append(app.Commands, manual()...), helpCommand())
	for _, c := range app.Commands {
		setUsageErrorHandlers(c)
		addCommonFlags(c)
	}
	sortCommands(app.Commands)
	app.CustomAppHelpTemplate = appHelpTemplate(app)
	linkManualPages(app.Commands)
	simplifyHelp(app.Commands)
	return app
}

// setUsageErrorHandlers makes c and its subcommands report a usage error in one line instead of printing the help.
func setUsageErrorHandlers(c *cli.Command) {
	withExitStatus := func(err error) error {
		if c.Name == "status" || c.Name == "doctor" {
			return withUnknownExitStatus(err)
		}
		return err
	}
	c.OnUsageError = func(ctx *cli.Context, err error, _ bool) error {
		return withExitStatus(flagUsageError(err, ctx.Command.VisibleFlags(), fmt.Sprintf("see %s --help", ctx.Command.HelpName)))
	}
	var names []string
	for _, sub := range c.Subcommands {
		setUsageErrorHandlers(sub)
		names = append(names, sub.Name)
	}
	if len(names) == 0 {
		if action := c.Action; c.ArgsUsage == "" && !c.Hidden { // a command that documents no arguments accepts none
			c.Action = func(ctx *cli.Context) error {
				if ctx.Args().Present() {
					return withExitStatus(fmt.Errorf("%s takes no argument, but was given %q", commandName(ctx), ctx.Args().First()))
				}
				return action(ctx)
			}
		}
		return
	}
	defaultAction, phrase := c.Action, "alone, or with"
	if defaultAction == nil { // c only groups subcommands
		defaultAction, phrase = cli.ShowSubcommandHelp, "with"
	}
	c.Action = func(ctx *cli.Context) error {
		if ctx.Args().Present() { // parent commands take no arguments
			remedy := fmt.Sprintf("use %s %s one of %s", ctx.Command.HelpName, phrase, strings.Join(names, ", "))
			return withExitStatus(unknownCommandError(ctx.Args().First(), ctx.Command.HelpName, c.Subcommands, remedy))
		}
		return defaultAction(ctx)
	}
}

var jsonFlag = &cli.BoolFlag{Name: "json", Usage: "print JSON"}
var yesFlag = &cli.BoolFlag{Name: "yes", Aliases: []string{"y"}, Usage: "do not ask for confirmation"}

// hiddenYesFlag replaces yesFlag on commands that never prompt.
var hiddenYesFlag = &cli.BoolFlag{Name: "yes", Aliases: []string{"y"}, Hidden: true}

// verboseFlag has no short form, because pgha psql passes -v to psql.
var verboseFlag = &cli.BoolFlag{Name: "verbose", Usage: "print every step and all details"}

// hiddenVerboseFlag replaces verboseFlag on commands that run no operation.
var hiddenVerboseFlag = &cli.BoolFlag{Name: verboseFlag.Name, Hidden: true}

// addCommonFlags makes every command accept --yes and --verbose, because scripts pass them everywhere.
func addCommonFlags(c *cli.Command) {
	for _, sub := range c.Subcommands {
		addCommonFlags(sub)
	}
	if c.SkipFlagParsing {
		return
	}
	c.Flags = slices.Clone(c.Flags) // the slice may be shared
	if !slices.Contains(c.Flags, cli.Flag(yesFlag)) {
		c.Flags = append(c.Flags, hiddenYesFlag)
	}
	switch {
	case slices.Contains(c.Flags, cli.Flag(verboseFlag)):
	case c.Name == "status" || slices.Contains(c.Flags, cli.Flag(dryRunFlag)):
		c.Flags = append(c.Flags, verboseFlag)
	default:
		c.Flags = append(c.Flags, hiddenVerboseFlag)
	}
}
