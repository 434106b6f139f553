package main

import (
	"github.com/urfave/cli/v2"

	"pgha/api"
)

func siteCommand() *cli.Command {
	return &cli.Command{
		Name:  "site",
		Usage: "move the primary to another site",
		Subcommands: []*cli.Command{{
			Name:  "move",
			Usage: "on a data node of a remote site: make its site active and this node the primary",
			Description: "While the active site answers, the move is a switchover and loses nothing. Otherwise the command states\n" +
				"which commits may be lost, and needs --allow-data-loss. See pgha help second-site.",
			Flags: generationFlags(),
			Action: func(c *cli.Context) error {
				return confirmAndPerform(c, api.OpSiteMove,
					api.SiteMoveRequest{AllowDataLoss: c.Bool(allowLossFlag.Name), Repository: repositoryChoice(c)})
			},
		}},
	}
}
