package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/base/apt"
	"pgha/internal/model/config"
	"pgha/internal/node/programs"
)

// hostTaskCommand returns the hidden command that runs tasks for the daemon outside its sandbox.
func hostTaskCommand() *cli.Command {
	return &cli.Command{
		Name: "host-task", Hidden: true, ArgsUsage: "TASK ARGUMENT...",
		Usage: "do for the daemon what its sandbox does not allow",
		Action: asRoot(func(c *cli.Context) error {
			if !c.Args().Present() {
				return errors.New("host-task is for the daemon alone: it needs a task")
			}
			if c.Args().First() == apt.HookTask {
				return runAptHook(c)
			}
			paths, task := config.DefaultPaths(), c.Args().First()
			err := programs.RunHostTask(c.Context, paths, task, c.Args().Tail(), os.Stdout)
			return programs.SaveHostTaskReason(paths, task, err)
		}),
	}
}

// runAptHook prints to standard output, because apt's configuration discards the errors of a pgha without this task.
func runAptHook(c *cli.Context) error {
	input, err := io.ReadAll(os.Stdin)
	if err != nil {
		return err
	}
	next := apt.ParseInstallation(string(input))
	next.Asks = next.Asks && isTerminal(os.Stdout)
	verdict := make(chan error, 1)
	go func() { verdict <- programs.CheckInstallation(c.Context, config.DefaultPaths(), next, os.Stdout) }()
	select {
	case err = <-verdict:
	case <-time.After(2 * programs.StartTimeout): // a hung data disk must not block apt
		fmt.Fprintln(os.Stdout, "pgha: warning: the packages could not be checked in time")
		return nil
	}
	if err != nil {
		fmt.Fprintf(os.Stdout, "pgha: nothing is installed, because %v\n", err)
		return exitError{code: apt.HookRefusal}
	}
	paths := config.DefaultPaths()
	programs.SparePrimary(paths, next, os.Stdout, func() error { return switchOverForApt(c.Context, api.NewLocal(paths), os.Stdout) })
	return nil
}
