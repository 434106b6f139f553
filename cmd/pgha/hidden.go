package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/urfave/cli/v2"
	"golang.org/x/sys/unix"

	"pgha/api"
	"pgha/internal/gate/heartbeat"
	"pgha/internal/gate/kernel"
	"pgha/internal/model/config"
	"pgha/internal/node/programs"
	"pgha/internal/pg/pgbackrest"
)

// pgBackRestBufferBytes is the default of pgBackRest's buffer-size.
const pgBackRestBufferBytes = 1 << 20

// pushStallTimeout equals the protocol-timeout of archive-push, which does not end a blocked write.
const pushStallTimeout = 15 * time.Second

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

// relayUntilStalled runs relay, and gives up if relay stops reading. Otherwise a node that freezes during a transfer would block
// WAL archiving for minutes, and the channel would outlive a killed pgBackRest.
func relayUntilStalled(in io.Reader, relay func(io.Reader) error) error {
	done, stalled := make(chan error, 1), time.NewTimer(pushStallTimeout)
	go func() { done <- relay(stallReader{in, stalled}) }()
	select {
	case err := <-done:
		return err
	case <-stalled.C:
		return fmt.Errorf("the other data node accepted no WAL for %s: see pgha status", pushStallTimeout)
	}
}

// stallReader runs a timer between reads.
type stallReader struct {
	in    io.Reader
	timer *time.Timer
}

// Read implements io.Reader.
func (r stallReader) Read(p []byte) (int, error) {
	r.timer.Stop()
	defer r.timer.Reset(pushStallTimeout)
	return r.in.Read(p)
}

// heartbeatCommand returns the hidden command that runs the heartbeat process.
func heartbeatCommand() *cli.Command {
	return &cli.Command{
		Name: "heart", Hidden: true, ArgsUsage: "GENERATION SOCKET", Usage: "exchange heartbeats with the other nodes (internal)",
		Action: func(c *cli.Context) error {
			if c.NArg() != 2 {
				return errors.New("heart is for the daemon alone: it needs a generation and a socket")
			}
			setProcessName()
			log := heartbeat.NewLogger(os.Stderr)
			heartbeat.TuneProcess(log)
			return heartbeat.Serve(c.Context, log, c.Args().Get(1),
				func(port uint16) (heartbeat.Kernel, error) { return kernel.New(log, port) })
		},
	}
}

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
