package main

import (
	"errors"
	"io"

	"github.com/urfave/cli/v2"

	"pgha/api"
)

func rebootCommand() *cli.Command {
	return &cli.Command{
		Name: "reboot", Usage: "reboot all hosts, one at a time, with one switchover",
		Description: "The command returns when the run has started, because this host reboots too. pgha status shows the progress.",
		Flags: append([]cli.Flag{
			&cli.BoolFlag{Name: "rolling", Usage: "the witness first, then the replicas, then the primary (required)"},
		}, operationFlags...),
		Action: func(c *cli.Context) error {
			if !c.Bool("rolling") || c.Args().Present() {
				return errors.New("reboot needs --rolling and no argument, and reboots all hosts: for one host, run systemctl reboot there")
			}
			if err := confirmPlan(c, api.OpReboot, struct{}{}); err != nil {
				return err
			}
			return updatesAction(api.OpReboot, "The rolling reboot has started, and includes this host. Progress: pgha status")(c)
		},
	}
}

func updatesCommand() *cli.Command {
	flags := []cli.Flag{shortTimeoutFlag, jsonFlag, dryRunFlag}
	return &cli.Command{
		Name: "updates", Usage: "cancel a rolling update or reboot, or acknowledge its failure",
		Description: "The setting updates.window schedules security updates: pgha help maintenance-window",
		Subcommands: []*cli.Command{
			{
				Name: "cancel", Usage: "stop the run after its current step", Flags: flags,
				Action: updatesAction(api.OpUpdatesCancel, "The run is canceled. A step that has begun still finishes."),
			},
			{
				Name: "acknowledge", Usage: "clear a failed run's warning and allow new runs", Flags: flags,
				Action: updatesAction(api.OpUpdatesAck, "The result is acknowledged, and new runs may start."),
			},
		},
	}
}

func updatesAction(op api.Op[struct{}, api.UpdateRun], message string) cli.ActionFunc {
	return func(c *cli.Context) error {
		return performAndPrint(c, op, struct{}{}, func(w io.Writer, _ api.UpdateRun) { say(w, "%s", message) })
	}
}
