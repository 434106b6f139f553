package main

import (
	"errors"
	"os"

	"github.com/urfave/cli/v2"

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
			return programs.RunHostTask(c.Context, config.DefaultPaths(), c.Args().First(), c.Args().Tail(), os.Stdout)
		}),
	}
}
