package main

import (
	"errors"
	"os"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/pg/pgbackrest"
)

// backupChannelCommand returns the hidden command that pgBackRest runs instead of SSH, as the PostgreSQL user.
func backupChannelCommand() *cli.Command {
	return &cli.Command{
		Name: "backup-channel", Hidden: true, SkipFlagParsing: true, ArgsUsage: "SOCKET ARGUMENT...",
		Usage: "connect pgBackRest with the one on another data node",
		Action: func(c *cli.Context) error {
			if !c.Args().Present() {
				return errors.New("backup-channel is run by pgBackRest alone")
			}
			req, err := pgbackrest.ParseRemoteRequest(c.Args().Tail())
			if err != nil {
				return err
			}
			return api.PassBackup(c.Context, c.Args().First(), req, os.Stdin, os.Stdout)
		},
	}
}
