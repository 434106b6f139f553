package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/node/install"
	"pgha/internal/setup"
)

func resetCommand() *cli.Command {
	return &cli.Command{
		Name:  "reset",
		Usage: "take this host out of its cluster; its data is moved aside, not deleted",
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "force", Usage: "reset this host even if the other nodes do not answer or would lose quorum"},
			yesFlag, jsonFlag, dryRunFlag,
		},
		Action: func(c *cli.Context) error {
			return runReset(c, (*setup.Setup).Reset, api.LeaveRequest{AllowEven: true, Last: true})
		},
	}
}

func leaveCommand() *cli.Command {
	return &cli.Command{
		Name:  "leave",
		Usage: "leave the cluster cleanly, with a switchover if needed; the data is moved aside, not deleted",
		Description: "If the cluster is gone or no longer lists this host, use pgha reset. For a node that does not\n" +
			"answer, run on another node: pgha member remove, or pgha member replace.",
		Flags: append([]cli.Flag{allowEvenFlag}, operationFlags...),
		Action: func(c *cli.Context) error {
			return runReset(c, (*setup.Setup).Leave, api.LeaveRequest{AllowEven: c.Bool("allow-even")})
		},
	}
}

// resetMethod is Setup.Reset or Setup.Leave.
type resetMethod func(*setup.Setup, context.Context, setup.ResetOptions) (setup.ResetResult, error)

func runReset(c *cli.Context, reset resetMethod, req api.LeaveRequest) error {
	p := newProgress()
	o := setup.ResetOptions{Force: c.Bool("force"), RemoveMember: func() error {
		_, _, err := perform(c, p, api.OpLeave, req)
		return err
	}}
	return prompter{c: c, progress: p}.runSetup(func(c *cli.Context, s *setup.Setup) error {
		r, err := reset(s, c.Context, o)
		if err != nil {
			return err
		}
		s.Unlock(nil) // the reset has succeeded, even if its result cannot be printed
		if c.Bool("json") {
			return outputJSON(c, r)
		}
		say(c.App.Writer, "This host is no longer a node. Its old data is in %s; delete the data when you no longer need it.",
			strings.Join(install.SetAsideDirs(r.MovedTo), " and "))
		if r.PostgresOff {
			fmt.Fprint(c.App.Writer, setup.PostgresOffNotice)
		}
		if r.StillMember {
			say(c.App.Writer, "The other nodes still list %[1]s. To get the command that joins this host in its place, "+
				"run on a data node: pgha member replace %[1]s", r.Node)
		}
		return nil
	})
}
