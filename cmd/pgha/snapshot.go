package main

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/base/host"
	"pgha/internal/model/config"
)

func snapshotCommand() *cli.Command {
	return &cli.Command{
		Name:  "snapshot",
		Usage: "save and restore the cluster's state (not the database)",
		Subcommands: []*cli.Command{
			{
				Name: "save", ArgsUsage: "[FILE]",
				Usage:  "save the cluster's state, as this node has it, to FILE or among this node's snapshots",
				Flags:  []cli.Flag{jsonFlag},
				Action: runSnapshotSave,
			},
			{
				Name:   "list",
				Usage:  "list this node's snapshots, taken automatically every day and before risky operations",
				Flags:  []cli.Flag{jsonFlag},
				Action: asRoot(runSnapshotList),
			},
			snapshotRestoreCommand(),
		},
	}
}

func runSnapshotSave(c *cli.Context) error {
	if c.NArg() > 1 {
		return fmt.Errorf("save takes one file, but was given %d arguments", c.NArg())
	}
	if err := host.CheckRoot(); err != nil {
		return err
	}
	file := c.Args().First()
	if file != "" {
		abs, err := filepath.Abs(file)
		if err != nil {
			return fmt.Errorf("find where to save: %w", err)
		}
		file = abs
	}
	ctx, cancel := context.WithTimeout(c.Context, time.Minute)
	defer cancel()
	s, err := saveSnapshot(ctx, file)
	if err != nil {
		return err
	}
	return outputResult(c, s, "%s: cluster %s at revision %d, %s\n", s.File, s.Cluster, s.Revision, config.FormatBytes(uint64(s.Bytes)))
}

// saveSnapshot saves a snapshot to file through a staging directory, or to the daemon's snapshot directory if file is "".
func saveSnapshot(ctx context.Context, file string) (api.SnapshotInfo, error) {
	local := localClient()
	if file == "" {
		return local.SaveSnapshot(ctx, "")
	}
	path, cleanup, err := stageOutput(file)
	if err != nil {
		return api.SnapshotInfo{}, err
	}
	defer cleanup()
	s, err := local.SaveSnapshot(ctx, path)
	if err != nil {
		return s, err
	}
	s.File = file
	return s, copyFile(file, path)
}

func runSnapshotList(c *cli.Context) error {
	if _, err := config.LoadState(config.DefaultPaths()); err != nil {
		return err
	}
	all, err := api.ListSnapshots(config.DefaultPaths())
	if err != nil {
		return err
	}
	if c.Bool("json") {
		return outputJSON(c, all)
	}
	t := newTable(c.App.Writer)
	fmt.Fprintln(t, "TIME\tCLUSTER\tREVISION\tGENERATION\tNODE\tSIZE\tREASON\tFILE")
	for _, s := range all {
		if s.Damaged != "" {
			fmt.Fprintf(t, "%s\t-\t-\t-\t-\t%s\tDAMAGED\t%s\n",
				s.At.Local().Format(time.DateTime), config.FormatBytes(uint64(s.Bytes)), s.File)
			continue
		}
		fmt.Fprintf(t, "%s\t%s (%s)\t%d\t%d\t%s\t%s\t%s\t%s\n",
			s.At.Local().Format(time.DateTime), s.Cluster, s.ClusterID, s.Revision, s.Generation, s.Node,
			config.FormatBytes(uint64(s.Bytes)), s.Reason, s.File)
	}
	return t.Flush()
}
