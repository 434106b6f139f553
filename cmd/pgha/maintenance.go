package main

import (
	"github.com/urfave/cli/v2"

	"pgha/api"
)

func maintenanceCommand() *cli.Command {
	return &cli.Command{
		Name: "maintenance", Usage: "take a node out of service for a while",
		Subcommands: []*cli.Command{
			{
				Name: "enter", ArgsUsage: "[NODE]",
				Usage: "exclude NODE (default: this node) from promotion, and switch over if it is the primary",
				Description: "Maintenance persists across reboots and appears in status. While a data node is in maintenance, " +
					"the loss of the primary is not survivable.",
				Flags: []cli.Flag{
					&cli.StringFlag{Name: "reason", Usage: "`TEXT` that status shows"},
					&cli.BoolFlag{Name: "force", Usage: "enter even if no replica can take over; the node stays the primary"},
					shortTimeoutFlag, jsonFlag, dryRunFlag,
				},
				Action: withArg(optionalNodeArg, func(c *cli.Context, name string) error {
					req := api.MaintenanceRequest{Node: name, Reason: c.String("reason"), Force: c.Bool("force")}
					return performAndShowStatus(c, api.OpMaintenance, req)
				}),
			},
			{
				Name: "leave", ArgsUsage: "[NODE]", Usage: "return NODE (default: this node) to service and wait until it is ready",
				Flags: []cli.Flag{shortTimeoutFlag, jsonFlag, dryRunFlag},
				Action: withArg(optionalNodeArg, func(c *cli.Context, name string) error {
					return performAndShowStatus(c, api.OpMaintenance, api.MaintenanceRequest{Node: name, Leave: true})
				}),
			},
		},
	}
}
