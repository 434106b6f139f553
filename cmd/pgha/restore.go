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
	"pgha/internal/base/remedy"
	"pgha/internal/model/config"
)

// restoreTimeoutFlag replaces timeoutFlag for operations that copy a whole database.
var restoreTimeoutFlag = &cli.DurationFlag{Name: "timeout", DefaultText: noTimeout,
	Usage: "cancel after this long and delete the partial copy"}

// discardFlag is for hosts without free space for a second copy.
var discardFlag = &cli.BoolFlag{Name: "discard", Usage: "overwrite the current data, if there is no space for a second copy: " +
	"data that is not in the backup repository is lost"}

// requestIDFlag tells a retry from a new request. An older daemon refuses a request that has it.
var requestIDFlag = &cli.StringFlag{Name: "request-id",
	Usage: "for scripts: a retry with the same `ID` follows or resumes this restore, and does nothing once it has finished"}

// errTransactionWithoutTable keeps a command that means one transaction from restoring the whole cluster.
var errTransactionWithoutTable = errors.New("--transaction needs --table: use the command that pgha restore find NAME prints")

func restoreCommand() *cli.Command {
	return &cli.Command{
		Name: "restore", Usage: "restore a table, a temporary instance or the whole cluster to an earlier time",
		Description: "pgha restore --to \"2026-12-21 14:02:59+00\" --beside starts a temporary instance on the replica's host,\n" +
			"which you can query with pgha psql --beside. The live database keeps running.\n" +
			"With --table one table is restored. If it still exists, the old rows go into a separate schema.\n" +
			"Without --to, --table finds when the table was dropped or truncated in the last two hours.\n" +
			"With --dropped-database one database is created again.\n" +
			"Otherwise the whole cluster is restored, discarding later writes. pgha restore undo reverts that.\n" +
			"Times need a zone, such as 14:02+01 or \"2026-12-21 14:02:59 UTC\"; or use \"10 min ago\", latest, or point:NAME.\n" +
			"If a wrong clock makes a time ambiguous, pgha offers positions such as lsn:0/3000148@2.",
		UsageText: "pgha restore --table orders   # after a DROP or TRUNCATE\n" +
			"pgha restore find orders   # after a wrong UPDATE or DELETE\n" +
			"pgha restore --to 14:02+01 --beside   # a temporary instance\n" +
			"pgha psql --beside\n" +
			"pgha restore --to 14:02+01   # restore the whole cluster",
		Flags: []cli.Flag{
			&cli.StringFlag{Name: "to", Usage: "the `TIME` to restore to"},
			&cli.BoolFlag{Name: "beside", Usage: "restore into a read-only temporary instance"},
			&cli.GenericFlag{Name: "table", Value: new(countedString),
				Usage: "restore only the table `NAME`, such as orders or sales.orders"},
			&cli.StringFlag{Name: "database", Aliases: []string{"d"}, Usage: "the `DATABASE` of --table, if several have such a table"},
			transactionFlag,
			&cli.GenericFlag{Name: "dropped-database", Value: new(countedString), Usage: "restore only the dropped database `NAME`"},
			discardFlag,
			&cli.BoolFlag{Name: "offline", Usage: "stop the cluster before the copy, so that it accepts no writes that are then discarded"},
			&cli.BoolFlag{Name: allowLossFlag.Name, Usage: "restore to latest without a primary, even if a node is known to have newer commits"},
			requestIDFlag, restoreTimeoutFlag, yesFlag, jsonFlag, dryRunFlag,
		},
		Action: func(c *cli.Context) error {
			switch {
			case c.String("to") == "" && (c.IsSet("to") || !c.IsSet("table") || c.IsSet("dropped-database")):
				return errors.New("restore needs a target time, such as --to \"10 min ago\". To find the time of a mistake: pgha restore find NAME")
			case c.IsSet(transactionFlag.Name) && !c.IsSet("table"):
				return errTransactionWithoutTable
			case c.Bool("offline") && slices.ContainsFunc([]string{"beside", "table", "dropped-database"}, c.IsSet):
				return errors.New("only a restore of the whole cluster stops it: leave out --offline")
			case c.IsSet(requestIDFlag.Name) && slices.ContainsFunc([]string{"beside", "table", "dropped-database"}, c.IsSet):
				return errors.New("only a restore of the whole cluster discards writes when it is repeated: leave out --request-id")
			case c.IsSet(requestIDFlag.Name) && c.String(requestIDFlag.Name) == "": // a script's unset variable
				return errors.New("--request-id is empty: give a name such as the ID of your job")
			case c.IsSet("dropped-database"):
				return restoreDatabase(c)
			case c.IsSet("table"): // an empty name must not restore the whole cluster
				return restoreTable(c)
			case c.IsSet("database"):
				return errors.New("--database needs --table: without it, all databases would be restored")
			case !c.Bool("beside"):
				req := api.RestoreRequest{To: c.String("to"), Discard: c.Bool("discard"), Offline: c.Bool("offline"), Asked: time.Now()}
				req.AllowDataLoss = c.Bool(allowLossFlag.Name)
				req.RequestID = c.String(requestIDFlag.Name)
				return restoreCluster(c, req)
			case c.Bool("discard"):
				return errors.New("with --beside nothing is overwritten: leave out --discard")
			}
			return performAndPrint(c, api.OpRestoreBeside, api.BesideRequest{To: c.String("to"), Asked: time.Now()},
				func(out io.Writer, b api.Beside) { printSideInstance(out, b, isVerbose(c)) })
		},
		Subcommands: []*cli.Command{restoreFindCommand(), {
			Name: "undo", Usage: "undo the last restore of the whole cluster, or an unfinished one",
			Flags: []cli.Flag{discardFlag, restoreTimeoutFlag, yesFlag, jsonFlag, dryRunFlag},
			Action: func(c *cli.Context) error {
				if c.IsSet("table") || c.IsSet("database") || c.IsSet("dropped-database") {
					return errors.New("undo applies to the whole cluster: to undo the restore of a table or a database, drop that table or database")
				}
				if c.IsSet(transactionFlag.Name) {
					return errTransactionWithoutTable
				}
				return restoreCluster(c, api.RestoreRequest{Undo: true, Discard: c.Bool("discard")})
			},
		}, {
			Name: "drop", Usage: "stop the temporary instance and delete its data",
			Flags: []cli.Flag{timeoutFlag, jsonFlag, dryRunFlag},
			Action: func(c *cli.Context) error {
				return performAndPrint(c, api.OpRestoreDrop, struct{}{}, nil)
			},
		}},
	}
}

func restoreDatabase(c *cli.Context) error {
	if slices.ContainsFunc([]string{"beside", "discard", "table", "database"}, c.IsSet) || c.Count("dropped-database") > 1 {
		return errors.New("--dropped-database restores one whole database: give it once, without --beside, --discard, --table and --database")
	}
	req := api.RecreateRequest{
		BesideRequest: api.BesideRequest{To: c.String("to"), Asked: time.Now()}, Database: c.String("dropped-database"),
	}
	return confirmAndPrint(c, api.OpRestoreDatabase, req, nil)
}

func printSideInstance(out io.Writer, b api.Beside, verbose bool) {
	fmt.Fprintf(out, "The temporary instance is on %s. To read it, as root on a data node:\n    pgha psql --beside -d DATABASE\n", b.Node)
	if verbose && b.To != "latest" { // "latest" would then select a newer state
		fmt.Fprintf(out, "To restore a table from it:\n    pgha restore --to %s --table TABLE -d DATABASE\n", remedy.Quote(b.To))
	}
	fmt.Fprintln(out, "To remove it:\n    pgha restore drop")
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
		if err := confirmClusterName(c.Context, formatPlan(c, p), s.Cluster); err != nil {
			return err
		}
	}
	restored, raw, err := perform(c, newProgress(), api.OpRestore, req)
	if err != nil {
		return err
	}
	if !c.Bool("json") {
		printRestoredCluster(c.App.Writer, restored)
	}
	return printOutcome(c, string(api.OpRestore), raw)
}

func printRestoredCluster(out io.Writer, r api.Restored) {
	switch {
	case r.Timeline == 0: // it was rolled back or was done before, as its last step has said
	case r.To == "":
		fmt.Fprintln(out, "The cluster is back in its state before the last restore.")
	default:
		fmt.Fprintf(out, "The cluster is restored to %s.\n", api.Printable(r.To))
	}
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
		return errors.New("there is no temporary instance: create one with pgha restore --to TIME --beside")
	}
	cfg, err := config.Load(config.DefaultPaths().Config())
	if err != nil {
		return err
	}
	i := slices.IndexFunc(instances, func(b api.Beside) bool { return b.Node == cfg.Name })
	if i < 0 {
		i = 0
		instances[i].SocketDir, err = localClient().RelayBeside(ctx, instances[i])
		if err != nil {
			return fmt.Errorf("cannot reach the temporary instance (%w): run this command on %s", err, instances[i].Node)
		}
	}
	return execSuperuserPsql(args, "PGHOST="+filepath.Clean(instances[i].SocketDir), "PGPORT=5432")
}

func backupPointCommand() *cli.Command {
	return &cli.Command{
		Name: "point", ArgsUsage: "NAME", Usage: "create a named restore point and wait until it is archived",
		Flags: []cli.Flag{timeoutFlag, jsonFlag, dryRunFlag},
		Action: func(c *cli.Context) error {
			if c.NArg() != 1 {
				return errors.New("backup point needs one NAME, such as before-release-7; quote a name with spaces")
			}
			return performAndPrint(c, api.OpBackupPoint, api.PointRequest{Name: c.Args().First()}, nil)
		},
	}
}

func backupCheckCommand() *cli.Command {
	return &cli.Command{
		Name: "check", Usage: "show the result of the last restore check, or run one --now",
		Description: "A check restores the latest state into a temporary instance, verifies the latest heartbeat, reads every\n" +
			"table and index, and deletes the instance. A real restore would take as long as the check's restore.",
		Flags: []cli.Flag{&cli.BoolFlag{Name: "now", Usage: "run a restore check"}, restoreTimeoutFlag, jsonFlag, dryRunFlag},
		Action: func(c *cli.Context) error {
			var last *api.RestoreCheck
			if c.Bool("now") {
				result, _, err := perform(c, newProgress(), api.OpBackupCheck, struct{}{})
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
				fmt.Fprintln(c.App.Writer, "There was no restore check yet: pgha backup check --now runs one.")
			default:
				printRestoreCheck(c.App.Writer, *last, c.Bool("now"))
			}
			if last != nil && last.Problem != "" {
				return exitError{code: 1}
			}
			return nil
		},
	}
}

// printRestoreCheck omits the details of a check that has just run, because its last step has them.
func printRestoreCheck(w io.Writer, check api.RestoreCheck, hasJustRun bool) {
	if !hasJustRun {
		say(w, "Last restore check, on %s at %s: %s", check.Node, check.Started.Format(mistakeLayout), check.Words())
	}
	switch {
	case check.Problem != "":
		say(w, "The restore check has failed. After correcting the cause, repeat it: pgha backup check --now")
	case hasJustRun:
		say(w, "The restore check has passed.")
	}
}
