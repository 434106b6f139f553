package main

import (
	"errors"
	"os"

	"github.com/urfave/cli/v2"

	"pgha/internal/gate/heartbeat"
	"pgha/internal/gate/kernel"
)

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
