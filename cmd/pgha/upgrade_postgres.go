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
		Usage: "bring PostgreSQL, Patroni and HAProxy to their newest versions",
		Description: "Without --to, to their newest minor versions, node by node. Shows which versions run, are installed, and apt has; upgrades the packages of one node after\n" +
			"the other, and restarts what they have replaced: replicas first, and after a switchover\n" +
			"the former primary. After an interruption, repeat the command.",
		UsageText: "pgha upgrade postgres\n" +
			"pgha upgrade postgres --to 17 --check\n" +
			"pgha upgrade postgres --to 17",
		Flags: append([]cli.Flag{
			&cli.IntFlag{Name: "to", Usage: "upgrade to this major `VERSION`, while clients wait for some seconds"},
			&cli.BoolFlag{Name: "check", Usage: "with --to: install it beside, try all of it, and interrupt nobody"},
			&cli.BoolFlag{Name: "back", Usage: "go back to the major version before; what was written since is taken back"},
			&cli.BoolFlag{Name: "discard", Usage: "with --back: delete what was written since, where there is no room to keep it"},
			&cli.BoolFlag{Name: "finish", Usage: "remove the data and the packages of the major version before"},
			&cli.BoolFlag{Name: "no-download", Usage: "leave the packages as they are on disk, and restart what is not the same"},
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
	fmt.Fprintln(t, "NODE\tPACKAGE\tRUNS\tINSTALLED\tAVAILABLE\t")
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
