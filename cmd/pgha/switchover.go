package main

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"pgha/api"
)

// shortTimeoutFlag bounds a short operation.
var shortTimeoutFlag = &cli.DurationFlag{Name: "timeout", DefaultText: noTimeout,
	Usage: "give up after this long; a change that has begun may still take effect"}

func switchoverCommand() *cli.Command {
	return &cli.Command{
		Name: "switchover", ArgsUsage: "[NODE]",
		Usage: "promote NODE or the best replica, without data loss",
		UsageText: "pgha switchover\n" +
			"pgha switchover --at +2h n2   # n2 is the primary in two hours",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "at", Usage: "schedule the switchover for `TIME`: 2026-01-31T03:00:00Z, or +2h from now"},
			&cli.BoolFlag{Name: "cancel", Usage: "cancel the scheduled switchover"},
			shortTimeoutFlag, jsonFlag, dryRunFlag,
		},
		Action: withArg(optionalNodeArg, func(c *cli.Context, target string) error {
			req := api.SwitchoverRequest{Target: target, Cancel: c.Bool("cancel")}
			if c.IsSet("at") {
				at, err := parseAt(c.String("at"), time.Now())
				if err != nil {
					return err
				}
				req.At = at
			}
			if req.Cancel && (target != "" || c.IsSet("at")) {
				return errors.New("--cancel takes neither NODE nor --at: there is one planned switchover at most")
			}
			return performAndShowStatus(c, api.OpSwitchover, req)
		}),
	}
}

func failoverCommand() *cli.Command {
	return &cli.Command{
		Name: "failover", ArgsUsage: "[NODE]",
		Usage:       "promote a replica when there is no primary and no automatic failover",
		Description: "Shows the data that each node's promotion would lose. If the primary is running, use switchover.",
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "allow-data-loss", Usage: "promote a node even if acknowledged commits may be lost"},
			shortTimeoutFlag, yesFlag, jsonFlag, dryRunFlag,
		},
		Action: withArg(optionalNodeArg, func(c *cli.Context, target string) error {
			req := api.FailoverRequest{Target: target, AllowDataLoss: c.Bool("allow-data-loss")}
			if req.AllowDataLoss {
				if err := confirmPlan(c, api.OpFailover, req); err != nil {
					return err
				}
			}
			return performAndShowStatus(c, api.OpFailover, req)
		}),
	}
}

func pauseCommand(op api.Op[api.PauseRequest, map[string]bool], usage string) *cli.Command {
	return &cli.Command{
		Name: string(op), Usage: usage, Flags: []cli.Flag{shortTimeoutFlag, jsonFlag, dryRunFlag},
		Action: func(c *cli.Context) error {
			return performAndShowStatus(c, op, api.PauseRequest{Pause: op == api.OpPause})
		},
	}
}

// optionalNodeArg returns a command's only argument, or "" if there is none.
func optionalNodeArg(c *cli.Context) (string, error) {
	if c.NArg() > 1 || strings.HasPrefix(c.Args().First(), "-") {
		return "", fmt.Errorf("%s takes one NODE at most, but was given %s", commandName(c), strings.Join(c.Args().Slice(), " "))
	}
	return c.Args().First(), nil
}

// parseAt parses an RFC 3339 time, or "+" followed by a duration from now.
func parseAt(s string, now time.Time) (time.Time, error) {
	if rest, ok := strings.CutPrefix(s, "+"); ok {
		if d, err := time.ParseDuration(rest); err == nil && d > 0 {
			return now.Add(d), nil
		}
	} else if t, err := time.Parse(time.RFC3339, s); err == nil {
		return t, nil
	}
	return time.Time{}, fmt.Errorf("--at %q is not a time: write it as 2026-01-31T03:00:00Z (with its zone) or +2h", s)
}
