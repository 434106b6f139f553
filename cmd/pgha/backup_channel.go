package main

import (
	"errors"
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
			if req.Verb == "archive-push" {
				// With room for a whole buffer, pgBackRest compresses the next one during the transfer. A failure only costs time.
				_, _ = unix.FcntlInt(os.Stdin.Fd(), unix.F_SETPIPE_SZ, pgBackRestBufferBytes)
			}
			return runWhileRead(os.Stdout, func() error { return api.PassBackup(c.Context, c.Args().First(), req, os.Stdin, os.Stdout) })
		},
	}
}

// runWhileRead returns when relay returns or the pipe has lost its reader. A relay that is blocked in a write to a frozen node
// does not notice that pgBackRest has exited.
func runWhileRead(pipe *os.File, relay func() error) error {
	done := make(chan error, 2)
	fds := []unix.PollFd{{Fd: int32(pipe.Fd())}} // without events, poll waits for an error on the pipe
	go func() { done <- relay() }()
	go func() {
		_, err := unix.Poll(fds, -1)
		for errors.Is(err, unix.EINTR) {
			_, err = unix.Poll(fds, -1)
		}
		if err == nil {
			done <- nil
		}
	}()
	return <-done
}
