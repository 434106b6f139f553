package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/model/cluster"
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
		Action: asRoot(func(c *cli.Context) error {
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
		}),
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

// upgradeMajor changes PostgreSQL's major version. The local daemon restarts partway through, so the request is repeated to
// resume the operation.
func upgradeMajor(c *cli.Context) error {
	if c.Bool("no-download") {
		return errors.New("--no-download is for minor versions and cannot be used with --to, --back or --finish")
	}
	req := api.MajorRequest{To: c.Int("to"), Check: c.Bool("check"), Back: c.Bool("back"),
		Discard: c.Bool("discard"), Finish: c.Bool("finish")}
	if c.IsSet("to") && req.To <= 0 {
		return fmt.Errorf("--to is %d: give a major version such as 17", req.To)
	}
	if err := confirmPlan(c, api.OpUpgradeMajor, req); err != nil {
		return err
	}
	outliveTerminal() // a daemon before 0.6.0 does not continue the upgrade after its restart
	p, combined := newProgress(), api.MajorResult{}
	var retryDeadline time.Time // until then, a conflict may be our own stale lock
	for {
		start := time.Now()
		r, _, err := perform(c, p, api.OpUpgradeMajor, req)
		if errors.Is(err, cluster.ErrConflict) && time.Now().Before(retryDeadline) && poll.Sleep(c.Context, time.Second) {
			continue
		}
		if err != nil {
			return err
		}
		combined.From, combined.To, combined.Remarks = r.From, r.To, append(combined.Remarks, r.Remarks...)
		if r.Pause > 0 {
			combined.Pause = r.Pause
		}
		if !r.Again {
			return printOutcome(c, "upgrade", combined)
		}
		if err := waitForDaemonRestart(c.Context, p, start, func(n api.Report) (bool, error) { return n.Etcd.HasLeader, nil }); err != nil {
			return err
		}
		retryDeadline = time.Now().Add(staleLockTimeout)
	}
}
