package main

import (
	"errors"
	"io"
	"os"

	"github.com/urfave/cli/v2"
	"golang.org/x/sys/unix"

	"pgha/api"
	"pgha/internal/pg/pgbackrest"
)

// pgBackRestBufferBytes is the default of pgBackRest's buffer-size.
const pgBackRestBufferBytes = 1 << 20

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
			relay := func(in io.Reader) error { return api.PassBackup(c.Context, c.Args().First(), req, in, os.Stdout) }
			if req.Verb == "archive-push" {
				// With room for a whole buffer, pgBackRest compresses the next one during the transfer. A failure only costs time.
				_, _ = unix.FcntlInt(os.Stdin.Fd(), unix.F_SETPIPE_SZ, pgBackRestBufferBytes)
				return relayUntilStalled(os.Stdin, relay)
			}
			return relay(os.Stdin)
		},
	}
}
