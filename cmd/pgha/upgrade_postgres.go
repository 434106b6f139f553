package main

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/base/host"
)

func upgradePostgresCommand() *cli.Command {
	return &cli.Command{
		Name:  "postgres",
		Usage: "upgrade PostgreSQL, Patroni and HAProxy",
		Description: "Without --to, installs the latest minor versions. Shows the running, installed and available versions,\n" +
			"then upgrades and restarts one node at a time: replicas first, and after a switchover\n" +
			"the former primary. After an interruption, repeat the command.",
		UsageText: "pgha upgrade postgres\n" +
			"pgha upgrade postgres --to 17 --check\n" +
			"pgha upgrade postgres --to 17",
		Flags: append([]cli.Flag{
			&cli.IntFlag{Name: "to", Usage: "upgrade to this major `VERSION`, while clients wait for some seconds"},
			&cli.BoolFlag{Name: "check", Usage: "with --to: install the new version and test the upgrade, without downtime"},
			&cli.BoolFlag{Name: "back", Usage: "roll back to the previous major version, discarding every write since the upgrade"},
			&cli.BoolFlag{Name: "discard", Usage: "with --back: delete the upgraded data, if there is no space to keep it"},
			&cli.BoolFlag{Name: "finish", Usage: "delete the previous major version's data and packages"},
			&cli.BoolFlag{Name: "no-download", Usage: "install no packages; only restart processes that differ from the installed version"},
		}, operationFlags...),
		Action: func(c *cli.Context) error {
			if err := host.CheckRoot(); err != nil {
				return err
			}
			if c.IsSet("to") || c.Bool("check") || c.Bool("back") || c.Bool("discard") || c.Bool("finish") {
				return upgradeMajor(c)
			}
			packages, err := localClient().Packages(c.Context)
			if err != nil {
				return err
			}
			if err := printPackages(os.Stderr, packages); err != nil {
				return err
			}
			req := api.UpgradePostgresRequest{NoDownload: c.Bool("no-download")}
			return confirmAndPerform(c, api.OpUpgradePostgres, req)
		},
	}
}

func printPackages(w io.Writer, packages api.PackagesResult) error {
	t := newTable(w)
	fmt.Fprintln(t, "NODE\tPACKAGE\tRUNNING\tINSTALLED\tAVAILABLE\t")
	for _, n := range packages.Nodes {
		for _, p := range n.Packages {
			pending := ""
			if p.Pending != "" {
				pending = "restart pending: " + p.Pending
			}
			fmt.Fprintln(t,
				strings.Join([]string{n.Node, cmp.Or(p.Package, p.Part+" (no package)"), cmp.Or(p.Running, "-"),
					cmp.Or(p.Installed, "-"), cmp.Or(p.Available, "-"), pending}, "\t"))
		}
	}
	fmt.Fprintln(t)
	return t.Flush()
}
