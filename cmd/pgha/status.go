package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/model/config"
)

func statusCommand() *cli.Command {
	return &cli.Command{
		Name:  "status",
		Usage: "show the cluster's health, its members and how to fix problems",
		Description: "Exit status: 0 healthy, 1 degraded, 2 no primary (clients cannot write), 3 unknown.\n" +
			"--verbose adds the details.\n" +
			"With --nagios: 0 OK, 1 WARNING, 2 CRITICAL (whenever clients cannot write), 3 UNKNOWN.",
		UsageText: "pgha status\n" +
			"until sudo pgha status > /dev/null; do sleep 5; done   # wait until the cluster is healthy",
		Flags:       []cli.Flag{jsonFlag, &cli.BoolFlag{Name: "nagios", Usage: "print one line as a plugin for Nagios, Icinga or Checkmk"}},
		Subcommands: []*cli.Command{acknowledgeCommand()},
		Action: func(c *cli.Context) error {
			if !c.Bool("nagios") {
				return withUnknownExitStatus(showStatus(c.Context, c.App.Writer, config.DefaultPaths(), c.Bool("json"), isVerbose(c)))
			}
			if c.Bool("json") {
				return errors.New("--nagios and --json exclude each other: use one of them")
			}
			result := runPlugin(c.Context, config.DefaultPaths(), pluginTimeout)
			return exitError{code: result.print(c.App.Writer)}
		},
	}
}

// withUnknownExitStatus gives err the exit status api.Unknown, unless err already has a status. Any other value would be mistaken
// for the cluster's health.
func withUnknownExitStatus(err error) error {
	var exit exitError
	if err == nil || errors.As(err, &exit) {
		return err
	}
	return exitError{int(api.Unknown), err}
}

// statusTimeout bounds the wait for the daemon, whose own requests time out after a few seconds.
const statusTimeout = 15 * time.Second

func showStatus(ctx context.Context, w io.Writer, paths config.Paths, asJSON, verbose bool) error {
	requestCtx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	s, err := api.NewLocal(paths).Status(requestCtx)
	if err != nil {
		return showOfflineStatus(ctx, w, paths, asJSON, err)
	}
	if asJSON {
		s.Conditions = s.ActiveConditions()
		err = printJSON(w, s)
	} else {
		printStatus(w, s, verbose)
	}
	if err == nil && s.Health != api.Healthy {
		return exitError{code: int(s.Health)}
	}
	return err
}

// withRootHint replaces an error from reading the node state with a hint to use sudo, where that applies.
func withRootHint(command string, err error) error {
	if os.Geteuid() != 0 && !errors.Is(err, config.ErrNoNode) {
		return fmt.Errorf("pgha %s needs root: sudo pgha %s", command, command)
	}
	return err
}

// printStatus prints the answers that an operator needs, or with verbose all that pgha knows.
func printStatus(w io.Writer, s api.Status, verbose bool) {
	if verbose {
		printFullStatus(screenOf(w), s)
		return
	}
	printBriefStatus(screenOf(w), s)
}
