package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/setup"
)

// Exit statuses of up besides 0 and 1. Automation reacts differently to each.
const (
	exitUpBadInput     = 2 // the file or a secret is invalid
	exitUpOtherCluster = 3 // this host or another host in the file belongs to another cluster
	exitUpTimedOut     = 4 // the other hosts did not respond in time; safe to retry
)

func upCommand() *cli.Command {
	return &cli.Command{
		Name:  "up",
		Usage: "create or join a cluster unattended, with the same file on every host",
		Description: "The file lists the nodes and any non-default settings:\n\n   cluster: main\n   nodes:\n" +
			"     - {name: n1, address: 10.0.0.11}\n     - {name: n2, address: 10.0.0.12}\n" +
			"     - {name: w, address: 10.0.0.13, role: witness}\n   settings: {clients: [10.0.0.0/16]}\n" +
			"   backups: {repository: azure://ACCOUNT/CONTAINER, identity: true}   # optional\n\n" +
			"Its directory must contain join.secret (data nodes) and witness.secret (all), from pgha token generate.\n" +
			"Exit status: 0 this host matches the file; 2 the file or a secret is invalid; 3 a host belongs to another\n" +
			"cluster; 4 timed out waiting for the other hosts, run the command again; 1 any other error.",
		UsageText: "pgha up --dry-run\n" +
			"pgha up --yes --wait 30m   # on each host, in any order",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "file", Aliases: []string{"f"}, Usage: "the cluster's `FILE`", Value: "/etc/pgha/cluster.yml"},
			&cli.DurationFlag{Name: "wait", Usage: "how long to wait for the other hosts, and for the backup repository", Value: 10 * time.Minute},
			&cli.StringFlag{Name: "memory", Usage: "tune PostgreSQL on this host for this much RAM, such as `4GB`; default: all RAM"},
			&cli.BoolFlag{Name: "no-service", Usage: "run in the foreground instead of as a systemd unit"},
			pgdgMirrorFlag, pgdgKeyFlag, dryRunFlag, yesFlag, jsonFlag,
		},
		Action: setupAction(runUp, printUp),
	}
}

func runUp(c *cli.Context, s *setup.Setup) error {
	o := setup.UpOptions{Path: c.String("file"), Memory: c.String("memory"), Wait: c.Duration("wait")}
	o.ApplySettings = func(ctx context.Context, plan api.SettingsPlan, req api.SettingsRequest) (r api.SettingsResult, err error) {
		printPlanWithImpact(os.Stderr, plan, false)
		if err := s.Confirm("Make these changes?"); err != nil {
			return r, err
		}
		r, _, err = runOperation(ctx, api.OpConfig, req, 0, stepPrinter(isVerbose(c), s.Progress))
		return r, err
	}
	o.EnableBackups = func(ctx context.Context, req api.BackupOnRequest) error {
		_, _, err := runOperation(ctx, api.OpBackupOn, req, 0, stepPrinter(isVerbose(c), s.Progress))
		return err
	}
	err := s.Up(c.Context, o)
	if status := upExitStatus(err); status > 1 {
		return exitError{status, err}
	}
	return err
}

func upExitStatus(err error) int {
	var clusterErr *cluster.Error
	if !errors.As(err, &clusterErr) {
		return 1
	}
	switch clusterErr.Code {
	case cluster.CodeBadRequest, cluster.CodeTokenMalformed, cluster.CodeTokenRole, cluster.CodeTokenUsed,
		cluster.CodeTokenExpired, cluster.CodeTokenRevoked, cluster.CodeTokenLocked:
		return exitUpBadInput
	case cluster.CodeOtherCluster:
		return exitUpOtherCluster
	case cluster.CodeUnreachable:
		return exitUpTimedOut
	}
	return 1
}

func printUp(c *cli.Context, r setup.Result) error {
	if c.Bool("json") {
		return outputJSON(c, r)
	}
	if r.Settings != nil {
		printSettingsResult(c.App.Writer, *r.Settings)
	}
	fmt.Fprintf(c.App.Writer, "This host is node %s of cluster %q: see pgha status\n", r.Node, r.Cluster)
	return nil
}
