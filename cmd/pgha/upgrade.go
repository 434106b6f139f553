package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/model/cluster"
	"pgha/internal/ops/upgrade"
)

const (
	// daemonRestartTimeout bounds the wait for the local daemon to run the new version or roll back.
	daemonRestartTimeout = 4 * time.Minute
	// staleLockTimeout is how long an operation lock may outlive its daemon.
	staleLockTimeout = 30 * time.Second
)

func upgradeCommand() *cli.Command {
	return &cli.Command{
		Name:  "upgrade",
		Usage: "upgrade pgha on every node, without a restart of PostgreSQL",
		Description: "Copy the new binary to one data node and run it there: ./pgha upgrade. Nodes are upgraded one at\n" +
			"a time, the witness first and the primary last. PostgreSQL and HAProxy keep running; clients are not\n" +
			"affected. A node that does not become healthy rolls back automatically, and the upgrade stops.\n" +
			"After an interruption, repeat the command.",
		UsageText: "./pgha upgrade --dry-run   # the new binary, not the installed one\n" +
			"./pgha upgrade",
		Flags: append([]cli.Flag{
			&cli.StringFlag{Name: "binary", Usage: "the new pgha, a `FILE` on this host", DefaultText: "the one that runs this command"},
			&cli.StringFlag{Name: "node", Usage: "only this `NODE`, whatever state the others are in"},
			&cli.BoolFlag{Name: "allow-older", Usage: "install the new pgha even if it is older, or its version is unknown"},
			&cli.BoolFlag{Name: "restart", Usage: "restart the current version of the daemon, on this host only"},
		}, operationFlags...),
		Subcommands: []*cli.Command{upgradePostgresCommand()},
		Action: asRoot(func(c *cli.Context) error {
			if c.Bool("restart") {
				return restartDaemon(c)
			}
			return runUpgrade(c)
		}),
	}
}

func runUpgrade(c *cli.Context) error {
	file := c.String("binary")
	if file == "" {
		var err error
		if file, err = os.Executable(); err != nil {
			return fmt.Errorf("find own binary: %w", err)
		}
	}
	file, err := filepath.Abs(file)
	if err != nil {
		return fmt.Errorf("resolve %s: %w", file, err)
	}
	info, sum, err := upgrade.Inspect(c.Context, file)
	if err != nil {
		return err
	}
	toUpgrade, err := confirmUpgrade(c, info.Version)
	if err != nil {
		return err
	}
	outliveTerminal() // a daemon before 0.6.0 does not continue the upgrade after its restart
	staged, cleanup, err := stageInput(file)
	if err != nil {
		return err
	}
	defer cleanup()
	req := api.UpgradeRequest{File: staged, SHA256: sum, Version: info.Version, Node: c.String("node"), AllowOlder: c.Bool("allow-older")}
	if err := upgradeAll(c, newProgress(), req); err != nil {
		if c.Context.Err() != nil {
			return errors.Join(err, cancelRestOfUpgrade(context.WithoutCancel(c.Context)))
		}
		return err
	}
	return printOutcome(c, "upgrade", api.UpgradeResult{Version: req.Version, Upgraded: toUpgrade})
}

// confirmUpgrade returns the nodes whose version will change, and prompts for confirmation if there are any.
func confirmUpgrade(c *cli.Context, version string) ([]string, error) {
	s, err := currentStatus(c.Context)
	if err != nil {
		return nil, err
	}
	onlyNode, toUpgrade := c.String("node"), []string{}
	for _, m := range s.Members {
		if m.Version != version && (onlyNode == "" || m.Name == onlyNode) {
			toUpgrade = append(toUpgrade, m.Name)
		}
	}
	if len(toUpgrade) == 0 {
		return toUpgrade, nil
	}
	return toUpgrade, confirm(c.Context, canSkipPrompt(c),
		fmt.Sprintf("%s\nThis installs pgha %s on %s. PostgreSQL and HAProxy keep running; clients are not affected. Continue?",
			api.VersionsText(s.Members), version, cmp.Or(onlyNode, "every node, one after the other")))
}

// upgradeAll runs the upgrade operation. Upgrading the local daemon interrupts the operation, so the request is repeated for the
// new daemon to resume.
func upgradeAll(c *cli.Context, p *progress, req api.UpgradeRequest) error {
	var retryDeadline time.Time // until then, a conflict may be our own stale lock
	for {
		start := time.Now()
		r, _, err := perform(c, p, api.OpUpgrade, req)
		if errors.Is(err, cluster.ErrConflict) && time.Now().Before(retryDeadline) && poll.Sleep(c.Context, time.Second) {
			continue
		}
		if errors.Is(err, api.ErrWentAway) {
			// Released versions may execute the new binary before they respond.
			r.Here = &api.UpgradeReport{Version: req.Version, Started: start}
		} else if err != nil {
			return err
		}
		if r.Here == nil {
			return nil
		}
		if err := waitForDaemonRestart(c.Context, p, r.Here.Started,
			func(n api.Report) (bool, error) { return checkUpgradeTrial(n, *r.Here) }); err != nil {
			return err
		}
		p.printf("this host runs %s", r.Here.Version)
		if req.Node != "" {
			return nil
		}
		retryDeadline = time.Now().Add(staleLockTimeout)
	}
}

// cancelRestOfUpgrade serves a Ctrl-C that came while the local daemon restarted. That daemon would go on with the other nodes.
func cancelRestOfUpgrade(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	err := poll.Retry(ctx, 200*time.Millisecond, 0, func() error {
		if r, err := localClient().Report(ctx); err != nil || !r.Etcd.HasLeader {
			return cmp.Or(err, errors.New("etcd has no leader"))
		}
		all, _ := localClient().Operations(ctx) // an older daemon has no records, and resumes nothing
		for _, o := range all {
			if o.Kind == string(api.OpUpgrade) && o.IsOpen() {
				return localClient().CancelOperation(ctx, o.ID, operatorName())
			}
		}
		return nil
	})
	if err != nil {
		return fmt.Errorf("the upgrade may continue on the other nodes (%w): see pgha operation", err)
	}
	return nil
}

// checkUpgradeTrial reports whether the version on trial on this host is installed, or returns why the trial failed. want.ID may be empty.
func checkUpgradeTrial(report api.Report, want api.UpgradeReport) (bool, error) {
	u := report.Upgrade
	if u != nil && u.Failed != "" && (u.ID == want.ID || want.ID == "" && u.Started.After(want.Started)) {
		return false, fmt.Errorf("this host rolled back to %s because %s has failed: %s", report.Version, u.Version, u.Failed)
	}
	if u == nil && report.Version != want.Version {
		return false, fmt.Errorf("this host's pgha has started again as %s, without a trial of %s: look at pgha events, and repeat the command",
			report.Version, want.Version)
	}
	return u == nil, nil
}

// restartDaemon makes the local daemon re-execute its binary.
func restartDaemon(c *cli.Context) error {
	if c.IsSet("binary") || c.IsSet("node") || c.IsSet("allow-older") {
		return errors.New("--restart restarts this host's current version and cannot be used with --binary, --node or --allow-older")
	}
	p, before := newProgress(), time.Now()
	if _, _, err := perform(c, p, api.OpRestartDaemon, struct{}{}); err != nil {
		return err
	}
	if err := waitForDaemonRestart(c.Context, p, before, func(n api.Report) (bool, error) { return n.Waiting == "", nil }); err != nil {
		return err
	}
	return printOutcome(c, "restart", struct{}{})
}

// waitForDaemonRestart waits until the local daemon has started after the given time and isReady accepts its report.
func waitForDaemonRestart(ctx context.Context, p *progress, after time.Time, isReady func(api.Report) (bool, error)) error {
	ctx, cancel := context.WithTimeoutCause(ctx, daemonRestartTimeout, fmt.Errorf("timed out after %s", daemonRestartTimeout))
	defer cancel()
	local := localClient()
	var lastErr error
	for {
		pollCtx, cancelPoll := context.WithTimeout(ctx, 5*time.Second)
		r, err := local.Report(pollCtx)
		cancelPoll()
		switch {
		case err != nil:
			lastErr = err
		case !r.Started.After(after):
			lastErr = errors.New("the old process has not exited")
		default:
			ok, err := isReady(r)
			if ok || err != nil {
				return err
			}
			lastErr = fmt.Errorf("not healthy yet %s", r.Waiting)
		}
		p.printf("waiting for this host's daemon to start again")
		if !poll.Sleep(ctx, 200*time.Millisecond) {
			return fmt.Errorf("%w: this host's daemon: %w. The restart continues in the background: see pgha status, "+
				"and repeat the command", context.Cause(ctx), lastErr)
		}
	}
}
