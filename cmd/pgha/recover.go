package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/base/host"
	"pgha/internal/model/config"
)

var allowLossFlag = &cli.BoolFlag{Name: "allow-data-loss", Usage: "go on where confirmed commits may be missing on this node"}

func recoverCommand() *cli.Command {
	return &cli.Command{
		Name: "recover", Category: "recovery",
		Usage: "begin the cluster again from what is left of it",
		Subcommands: []*cli.Command{{
			Name:  "quorum",
			Usage: "on the data node that is left: go on without the others, which are lost for good",
			Description: "For a cluster that has lost most of its nodes for good. The others are declared lost and taken off\n" +
				"the node list; this node becomes the primary of a new generation of the cluster. Destroy the other hosts,\n" +
				"or power them off, first: one that still runs, and that this node cannot reach, may still take writes.",
			Flags: append([]cli.Flag{allowLossFlag}, operationFlags...),
			Action: func(c *cli.Context) error {
				return runRecovery(c, api.OpRecoverQuorum, api.RecoverRequest{AllowDataLoss: c.Bool(allowLossFlag.Name)})
			},
		}},
	}
}

func snapshotRestoreCommand() *cli.Command {
	return &cli.Command{
		Name: "restore", ArgsUsage: "FILE",
		Usage: "begin the cluster again from a snapshot of its state; the database is not touched",
		Description: "For a cluster whose state is lost or damaged on all nodes. It restores the node list, the settings and\n" +
			"Patroni's configuration, not the database: that stays as it is on this node. All other nodes are\n" +
			"declared lost, and join again; stop pgha on those that are left first.",
		Flags: append([]cli.Flag{allowLossFlag, &cli.BoolFlag{Name: "older", Usage: "restore it although a newer snapshot is at hand"}},
			operationFlags...),
		Action: func(c *cli.Context) error {
			if c.NArg() != 1 {
				return errors.New("restore needs one file, after the flags: pgha snapshot list shows those there are")
			}
			file, err := filepath.Abs(c.Args().First())
			if err != nil {
				return fmt.Errorf("find snapshot: %w", err)
			}
			return runRecovery(c, api.OpSnapshotRestore,
				api.RecoverRequest{File: file, AllowDataLoss: c.Bool(allowLossFlag.Name), Older: c.Bool("older")})
		},
	}
}

// runRecovery shows the recovery plan, prompts for confirmation and runs op.
func runRecovery(c *cli.Context, op api.Op[api.RecoverRequest, api.RecoverResult], req api.RecoverRequest) error {
	if err := host.CheckRoot(); err != nil {
		return err
	}
	paths := config.DefaultPaths()
	if _, err := config.LoadState(paths); err != nil {
		return err
	}
	originalPath := req.File
	if originalPath != "" {
		staged, cleanup, err := stageInput(originalPath)
		if err != nil {
			return err
		}
		defer cleanup()
		req.File = staged
	}
	ctx, cancel := context.WithTimeout(c.Context, time.Minute)
	defer cancel()
	plan, err := api.NewLocal(paths).PlanRecovery(ctx, req)
	if errors.Is(err, api.ErrNotRunning) {
		return errors.New("pgha is not running on this host: start it first (systemctl start pgha), it waits for the others and does this meanwhile")
	}
	if err != nil {
		return err
	}
	if plan.Snapshot != nil && originalPath != "" {
		plan.Snapshot.File = originalPath
	}
	if plan.Refusal != "" {
		return errors.New(plan.Refusal)
	}
	if err := confirm(canSkipPrompt(c), plan.Plan().String()+"Go on?"); err != nil {
		return err
	}
	return performAndShowStatus(c, op, req)
}
