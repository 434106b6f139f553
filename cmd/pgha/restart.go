package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"pgha/api"
)

func restartCommand() *cli.Command {
	return &cli.Command{
		Name: "restart", ArgsUsage: "[NODE]",
		Usage: "restart PostgreSQL on one node, or with --rolling on all, one after the other",
		Description: "With --rolling, each replica restarts and catches up, and a switchover precedes the primary's restart:\n" +
			"clients notice only the switchover. Without --rolling, or to lower a setting such as max_connections,\n" +
			"the primary restarts in place: clients are disconnected and must wait.",
		Flags: append([]cli.Flag{
			&cli.BoolFlag{Name: "rolling", Usage: "replicas first, and a switchover before the primary's turn"},
			&cli.BoolFlag{Name: "pending", Usage: "restart only nodes with pending settings or updates"},
		}, operationFlags...),
		Action: withArg(optionalNodeArg, func(c *cli.Context, name string) error {
			req := api.RestartRequest{Node: name, Rolling: c.Bool("rolling"), Pending: c.Bool("pending")}
			if err := confirmPrimaryRestart(c, req); err != nil {
				return err
			}
			return performAndShowStatus(c, api.OpRestart, req)
		}),
	}
}

// confirmPrimaryRestart prompts before the primary restarts in place. A rolling restart does so for settings that the primary
// must apply before its replicas.
func confirmPrimaryRestart(c *cli.Context, req api.RestartRequest) error {
	if req.Rolling {
		if canSkipPrompt(c) {
			return nil
		}
		p, err := fetchPlan(c.Context, api.OpRestart, req)
		if err != nil || p.Warning == "" {
			return nil // the restart itself reports any error
		}
		if err := confirm(c.Context, false, p.String()+"Continue?"); err != nil {
			return fmt.Errorf("%s: %w", strings.TrimSuffix(p.Warning, "."), err)
		}
		return nil
	}
	if req.Node == "" {
		return nil
	}
	s, err := currentStatus(c.Context)
	if err != nil || s.Leader != req.Node {
		return err
	}
	if err := confirmPlan(c, api.OpRestart, req); err != nil {
		return fmt.Errorf("%s is the primary, and with --rolling it would switch over first: %w", req.Node, err)
	}
	return nil
}

func currentStatus(ctx context.Context) (api.Status, error) {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	return localClient().Status(ctx)
}

func reloadCommand() *cli.Command {
	return &cli.Command{
		Name: "reload", ArgsUsage: "[NODE]",
		Usage: "reload the configuration of Patroni, PostgreSQL and HAProxy, on one node or all",
		Flags: []cli.Flag{timeoutFlag, jsonFlag, dryRunFlag},
		Action: withArg(optionalNodeArg, func(c *cli.Context, name string) error {
			return performAndShowStatus(c, api.OpReload, api.ReloadRequest{Node: name})
		}),
	}
}

func reinitCommand() *cli.Command {
	return &cli.Command{
		Name: "reinit", ArgsUsage: "NODE",
		Usage: "rebuild a replica from the primary",
		Description: "The old data is moved aside, which needs free space. With --discard it is\n" +
			"deleted, after the primary's data is verified. Until the rebuild is complete, the data is on the primary alone.",
		Flags: append([]cli.Flag{
			&cli.BoolFlag{Name: "discard", Usage: "delete the old data first, if there is no space for two copies"},
		}, operationFlags...),
		Action: withArg(optionalNodeArg, func(c *cli.Context, name string) error {
			if name == "" {
				return errors.New("reinit needs the name of a replica: see pgha status")
			}
			req := api.ReinitRequest{Node: name, Discard: c.Bool("discard")}
			return confirmAndPerform(c, api.OpReinit, req)
		}),
	}
}
