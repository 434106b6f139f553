package main

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/base/host"
	"pgha/internal/model/config"
)

var allowLossFlag = &cli.BoolFlag{Name: "allow-data-loss", Usage: "continue even if acknowledged commits may be lost"}

var detachFlag = &cli.BoolFlag{Name: "detach", Usage: "on a cloned VM: start a detached cluster that shares nothing with the original"}

// generationFlags returns the flags of a command that starts a generation.
func generationFlags(own ...cli.Flag) []cli.Flag {
	return slices.Concat([]cli.Flag{allowLossFlag}, own, []cli.Flag{
		&cli.BoolFlag{Name: "take-over", Usage: "do not check for another writer to the backup repository; its cluster then stops"},
		&cli.BoolFlag{Name: "overrule", Usage: "replace a later generation, and lose its commits"},
		&cli.BoolFlag{Name: "no-replay", Usage: "give up the archived commits that this node lacks"},
	}, operationFlags)
}

func repositoryChoice(c *cli.Context) api.RepositoryChoice {
	return api.RepositoryChoice{TakeOver: c.Bool("take-over"), Overrule: c.Bool("overrule"), NoReplay: c.Bool("no-replay")}
}

func recoverCommand() *cli.Command {
	return &cli.Command{
		Name:  "recover",
		Usage: "repair damaged data, or recover from a permanent loss of quorum",
		Subcommands: []*cli.Command{{
			Name:  "quorum",
			Usage: "on the surviving data node: continue without the permanently lost nodes",
			Description: "For a cluster that has permanently lost its quorum. The other nodes are removed from the member list,\n" +
				"and this node becomes the primary of a new cluster generation. First destroy or power off the other hosts:\n" +
				"an unreachable host that is still running may accept writes (split-brain). For VM backups, see pgha help vm-backups.",
			Flags: generationFlags(detachFlag),
			Action: func(c *cli.Context) error {
				return runRecovery(c, api.OpRecoverQuorum, api.RecoverRequest{AllowDataLoss: c.Bool(allowLossFlag.Name)})
			},
		}, recoverDataCommand()},
	}
}

func recoverDataCommand() *cli.Command {
	return &cli.Command{
		Name:  "data",
		Usage: "repair damaged data from the node that has an intact copy",
		Description: "Verifies all data nodes. It then rebuilds indexes and maps, rebuilds a damaged replica, or switches over and\n" +
			"rebuilds the former primary. Without an intact copy it changes nothing, and shows how to restore from a backup.",
		Flags: []cli.Flag{
			&cli.BoolFlag{Name: "discard", Usage: "delete a damaged copy instead of moving it aside"},
			timeoutFlag, yesFlag, jsonFlag, dryRunFlag,
		},
		Action: func(c *cli.Context) error {
			return confirmAndPerform(c, api.OpRecoverData, api.RepairRequest{Discard: c.Bool("discard")})
		},
	}
}

func snapshotRestoreCommand() *cli.Command {
	return &cli.Command{
		Name: "restore", ArgsUsage: "FILE",
		Usage: "restore the cluster state from an etcd snapshot; the database is not touched",
		Description: "For a cluster whose state is lost or damaged on all nodes. Restores the member list, the settings and\n" +
			"Patroni's configuration; this node's database is unchanged. All other nodes are\n" +
			"declared lost and must join again; stop pgha on them first.",
		Flags: generationFlags(detachFlag, &cli.BoolFlag{Name: "older", Usage: "restore even if a newer snapshot exists"}),
		Action: func(c *cli.Context) error {
			if c.NArg() != 1 {
				return errors.New("restore needs one file, after the flags: see pgha snapshot list")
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
	req.Detach, req.Repository = c.Bool(detachFlag.Name), repositoryChoice(c)
	originalPath := req.File
	if originalPath != "" {
		staged, cleanup, err := stageInput(originalPath)
		if err != nil {
			return err
		}
		defer cleanup()
		req.File = staged
	}
	plan, err := api.NewLocal(paths).PlanRecovery(c.Context, req)
	if errors.Is(err, api.ErrNotRunning) {
		return errors.New("pgha is not running on this host: start it first (systemctl start pgha); " +
			"the recovery works while the daemon waits for quorum")
	}
	if err != nil {
		return err
	}
	if plan.Snapshot != nil && originalPath != "" {
		plan.Snapshot.File = originalPath
	}
	if plan.Refusal != "" {
		return refusal(plan.Refusal)
	}
	if err := confirm(c.Context, canSkipPrompt(c), plan.Plan().String()+"Continue?"); err != nil {
		return err
	}
	return performAndShowStatus(c, op, req)
}
