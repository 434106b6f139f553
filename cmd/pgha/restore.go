package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"time"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/base/host"
	"pgha/internal/model/config"
	"pgha/internal/pg/sqladmin"
)

// restoreTimeoutFlag replaces timeoutFlag for operations that copy a whole database.
var restoreTimeoutFlag = &cli.DurationFlag{Name: "timeout", Value: 7 * 24 * time.Hour, DefaultText: "a week",
	Usage: "give up after this long; what was copied is removed"}

// discardFlag is for hosts without free space for a second copy.
var discardFlag = &cli.BoolFlag{Name: "discard", Usage: "overwrite the present data, where there is no room for a second copy: there is no way back but to what is in the store"}

func restoreCommand() *cli.Command {
	return &cli.Command{
		Name: "restore", Category: "operations", Usage: "restore a table, a read-only copy or the whole cluster to an earlier time",
		Description: "pgha restore --to \"2026-12-21 14:02:59+00\" --beside copies a backup to the replica's host, replays the WAL\n" +
			"up to that time, and lets one read it with pgha psql --beside. The living database goes on.\n" +
			"With --table one table is restored. If it still exists, the old rows go into a separate schema.\n" +
			"With neither flag the whole cluster is put back, for everybody. pgha restore undo takes that back.\n" +
			"Times have a zone, as 14:02+01 or \"2026-12-21 14:02:59 UTC\"; or they are \"10 min ago\", latest, or point:NAME.",
		UsageText: "pgha restore --to \"10 min ago\" --beside   # look, and change nothing\n" +
			"pgha psql --beside\n" +
			"pgha restore find   # when was a table dropped?\n" +
			"pgha restore --to \"10 min ago\" --table orders   # restore one table\n" +
			"pgha restore --to \"10 min ago\"   # put the whole cluster back",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "to", Usage: "the `TIME` to go back to"},
			&cli.BoolFlag{Name: "beside", Usage: "show it beside the living database, read-only"},
			&cli.GenericFlag{Name: "table", Value: new(countedString),
				Usage: "restore only the table `NAME`, such as orders or sales.orders"},
			&cli.StringFlag{Name: "database", Aliases: []string{"d"}, Usage: "the `DATABASE` of --table, if several have such a table"},
			discardFlag,
			restoreTimeoutFlag, yesFlag, jsonFlag, dryRunFlag,
		},
		Action: func(c *cli.Context) error {
			switch {
			case c.Args().Present():
				return fmt.Errorf("%q is not understood: give the time in quotes, as --to \"2026-12-21 14:02:59+00\"", c.Args().First())
			case c.String("to") == "":
				return errors.New("to which time? As in pgha restore --to \"2026-12-21 14:02:59+00\" --beside")
			case c.IsSet("table"): // an empty name must not restore the whole cluster
				return restoreTable(c)
			case c.IsSet("database"):
				return errors.New("--database needs --table: without it, all databases would be restored")
			case !c.Bool("beside"):
				return restoreCluster(c, api.RestoreRequest{To: c.String("to"), Discard: c.Bool("discard"), Asked: time.Now()})
			case c.Bool("discard"):
				return errors.New("with --beside nothing is overwritten: leave out --discard")
			}
			return performAndPrint(c, api.OpRestoreBeside, api.BesideRequest{To: c.String("to"), Asked: time.Now()}, printSideInstance)
		},
		Subcommands: []*cli.Command{restoreFindCommand(), {
			Name: "undo", Usage: "take back the last restore of the whole cluster, or one that has not ended",
			Flags: []cli.Flag{discardFlag, restoreTimeoutFlag, yesFlag, jsonFlag, dryRunFlag},
			Action: func(c *cli.Context) error {
				if c.IsSet("table") || c.IsSet("database") {
					return errors.New("undo applies to the whole cluster: to undo the restore of a table, drop that table")
				}
				return restoreCluster(c, api.RestoreRequest{Undo: true, Discard: c.Bool("discard")})
			},
		}, {
			Name: "drop", Usage: "end what is shown beside the living database, and remove its data",
			Flags: []cli.Flag{timeoutFlag, jsonFlag, dryRunFlag},
			Action: func(c *cli.Context) error {
				return performAndPrint(c, api.OpRestoreDrop, struct{}{}, nil)
			},
		}},
	}
}

func printSideInstance(out io.Writer, b api.Beside) {
	fmt.Fprintf(out, "The restored copy is on %s. To read it, as root on a data node:\n  pgha psql --beside -d DATABASE\n", b.Node)
	if b.To != "latest" { // "latest" would then select a newer state
		fmt.Fprintf(out, "To restore a table from it:\n  pgha restore --to %s --table TABLE -d DATABASE\n", sqladmin.QuoteShell(b.To))
	}
	fmt.Fprintln(out, "To remove it:\n  pgha restore drop")
}

// restoreCluster restores the whole cluster after the operator confirms by typing its name.
func restoreCluster(c *cli.Context, req api.RestoreRequest) error {
	if !canSkipPrompt(c) {
		p, err := fetchPlan(c.Context, api.OpRestore, req)
		if err != nil {
			return err
		}
		s, err := currentStatus(c.Context)
		if err != nil {
			return err
		}
		if err := confirmClusterName(p.String(), s.Cluster); err != nil {
			return err
		}
	}
	return performAndShowStatus(c, api.OpRestore, req)
}

// execPsqlOnSideInstance connects psql to the restored copy, which may be on another data node.
func execPsqlOnSideInstance(ctx context.Context, args []string) error {
	if err := host.CheckRoot(); err != nil {
		return err
	}
	instances, err := localClient().Beside(ctx)
	if err != nil {
		return err
	}
	if len(instances) == 0 {
		return errors.New("there is nothing beside the living database: show the past with pgha restore --to TIME --beside")
	}
	cfg, err := config.Load(config.DefaultPaths().Config())
	if err != nil {
		return err
	}
	i := slices.IndexFunc(instances, func(b api.Beside) bool { return b.Node == cfg.Name })
	if i < 0 {
		i = 0
		if instances[i].SocketDir, err = localClient().RelayBeside(ctx, instances[i]); err != nil {
			return fmt.Errorf("cannot reach the restored copy (%w): run this command on %s", err, instances[i].Node)
		}
	}
	return execSuperuserPsql(args, "PGHOST="+filepath.Clean(instances[i].SocketDir), "PGPORT=5432")
}

// withRecoveryCommands adds the check, point and key subcommands to backup.
func withRecoveryCommands(backup *cli.Command) *cli.Command {
	backup.Subcommands = append(backup.Subcommands, backupCheckCommand(), backupPointCommand(), backupKeyCommand())
	return backup
}

func backupPointCommand() *cli.Command {
	return &cli.Command{
		Name: "point", ArgsUsage: "NAME", Usage: "name the present moment, before something dangerous, and wait until one can go back to it",
		Flags: []cli.Flag{timeoutFlag, jsonFlag, dryRunFlag},
		Action: func(c *cli.Context) error {
			if c.NArg() != 1 {
				return errors.New("backup point needs one NAME, as before-release-7; give one with spaces in quotes")
			}
			return performAndPrint(c, api.OpBackupPoint, api.PointRequest{Name: c.Args().First()}, nil)
		},
	}
}

func backupCheckCommand() *cli.Command {
	return &cli.Command{
		Name: "check", Usage: "say what came of the last restore check, or make one --now",
		Description: "A check restores the newest state into a directory of its own, starts it, looks for the newest heartbeat,\n" +
			"reads every table and index, and removes it. How long the restore took is how long it would take in earnest.",
		Flags: []cli.Flag{&cli.BoolFlag{Name: "now", Usage: "make one"}, restoreTimeoutFlag, jsonFlag, dryRunFlag},
		Action: func(c *cli.Context) error {
			var last *api.RestoreCheck
			if c.Bool("now") {
				result, _, err := performAndDecode(c, newProgress(), api.OpBackupCheck, struct{}{})
				if err != nil {
					return err
				}
				last = &result
			} else {
				var err error
				if last, err = localClient().RestoreCheck(c.Context); err != nil {
					return err
				}
			}
			switch {
			case c.Bool("json"):
				if err := outputJSON(c, last); err != nil {
					return err
				}
			case last == nil:
				fmt.Fprintln(c.App.Writer, "There was no restore check yet: pgha backup check --now makes one.")
			case !c.Bool("now"): // with --now, the steps showed the result
				fmt.Fprintf(c.App.Writer, "Last restore check, on %s at %s: %s\n",
					last.Node, last.Started.Format("2006-01-02 15:04:05-07"), last.Words())
			}
			if last != nil && last.Problem != "" {
				return exitError{code: 1}
			}
			return nil
		},
	}
}
