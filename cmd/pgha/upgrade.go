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
	"pgha/internal/base/host"
	"pgha/internal/model/cluster"
	"pgha/internal/ops/upgrade"
)

const (
	// hereWithin is how long this host's daemon may take to become the new version,
	// or the one before again.
	hereWithin = 4 * time.Minute
	// lockWithin is how long the lock of an operation may outlive a daemon.
	lockWithin = 30 * time.Second
)

func upgradeCommand() *cli.Command {
	return &cli.Command{
		Name: "upgrade", Category: "operations",
		Usage: "run another version of pgha on every node, without a restart of PostgreSQL",
		Description: "Bring the new pgha to one data node and run it there: ./pgha upgrade. It goes to every\n" +
			"node and takes over from the version that runs, a node at a time, the witness first and the\n" +
			"primary last. PostgreSQL, Patroni and HAProxy go on; no client notices. A version that does not\n" +
			"become healthy on a node gives way to the one before by itself, and the upgrade ends there.\n" +
			"After an interruption, repeat the command.",
		UsageText: "./pgha upgrade --dry-run   # the new program, not the installed one\n" +
			"./pgha upgrade",
		Flags: append([]cli.Flag{
			&cli.StringFlag{Name: "binary", Usage: "the new pgha, a `FILE` on this host", DefaultText: "the one that runs this command"},
			&cli.StringFlag{Name: "node", Usage: "only this `NODE`, whatever state the others are in"},
			&cli.BoolFlag{Name: "allow-older", Usage: "install the new pgha even if it is older, or its version is unknown"},
			&cli.BoolFlag{Name: "restart", Usage: "start the version that runs again, on this host alone"},
		}, operationFlags...),
		Subcommands: []*cli.Command{upgradePostgresCommand()},
		Action: func(c *cli.Context) error {
			if err := host.CheckRoot(); err != nil {
				return err
			}
			if c.Bool("restart") {
				return runAnew(c)
			}
			return runUpgrade(c)
		},
	}
}

func runUpgrade(c *cli.Context) error {
	file := c.String("binary")
	if file == "" {
		var err error
		if file, err = os.Executable(); err != nil {
			return fmt.Errorf("find this program's path: %w", err)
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
	changing, err := askUpgrade(c, info.Version)
	if err != nil {
		return err
	}
	staged, done, err := stageIn(file)
	if err != nil {
		return err
	}
	defer done()
	req := api.UpgradeRequest{File: staged, SHA256: sum, Version: info.Version, Node: c.String("node"), AllowOlder: c.Bool("allow-older")}
	if err := upgradeAll(c, newProgress(), req); err != nil {
		return err
	}
	return finish(c, "upgrade", api.UpgradeResult{Version: req.Version, Upgraded: changing})
}

// askUpgrade asks whether to go on, if there is anything to do, and returns the nodes
// that are to run another version.
func askUpgrade(c *cli.Context, version string) ([]string, error) {
	s, err := currentStatus(c.Context)
	if err != nil {
		return nil, err
	}
	only, changing := c.String("node"), []string{}
	for _, m := range s.Members {
		if m.Version != version && (only == "" || m.Name == only) {
			changing = append(changing, m.Name)
		}
	}
	if len(changing) == 0 {
		return changing, nil
	}
	return changing, confirm(agreed(c), fmt.Sprintf("%s\nThis runs pgha %s on %s. PostgreSQL, Patroni and HAProxy go on, and no client notices. Go on?",
		api.VersionsText(s.Members), version, cmp.Or(only, "every node, one after the other")))
}

// upgradeAll runs the operation. This host's daemon ends with its own part and the
// new one goes on from there: then the operation is asked for once more.
func upgradeAll(c *cli.Context, p *progress, req api.UpgradeRequest) error {
	var patience time.Time // until when somebody else's lock may be what is left of ours
	for {
		asked := time.Now()
		r, _, err := performAndDecode(c, p, api.OpUpgrade, req)
		if errors.Is(err, cluster.ErrConflict) && time.Now().Before(patience) && pause(c.Context, time.Second) {
			continue
		}
		if errors.Is(err, api.ErrWentAway) {
			// Released versions may give way to the new one before they have answered.
			r.Here = &api.UpgradeReport{Version: req.Version, Started: asked}
		} else if err != nil {
			return err
		}
		if r.Here == nil {
			return nil
		}
		if err := waitHere(c.Context, p, r.Here.Started, func(n api.Report) (bool, error) { return tried(n, *r.Here) }); err != nil {
			return err
		}
		p.say("this host runs %s", r.Here.Version)
		if req.Node != "" {
			return nil
		}
		patience = time.Now().Add(lockWithin)
	}
}

// tried says whether what this host had on trial is installed, or why it will not be. The
// id of want may be unknown.
func tried(n api.Report, want api.UpgradeReport) (bool, error) {
	u := n.Upgrade
	if u != nil && u.Failed != "" && (u.ID == want.ID || want.ID == "" && u.Started.After(want.Started)) {
		return false, fmt.Errorf("this host runs %s again, as %s has failed: %s", n.Version, u.Version, u.Failed)
	}
	if u == nil && n.Version != want.Version {
		return false, fmt.Errorf("this host's pgha has started again as %s, without a trial of %s: look at pgha events, and repeat the command", n.Version, want.Version)
	}
	return u == nil, nil
}

// runAnew has this host's daemon execute its own program again.
func runAnew(c *cli.Context) error {
	if c.IsSet("binary") || c.IsSet("node") || c.IsSet("allow-older") {
		return errors.New("--restart runs the version of this host again: it goes with no other choice")
	}
	p, before := newProgress(), time.Now()
	if _, err := perform(c, p, api.OpRestartDaemon, struct{}{}); err != nil {
		return err
	}
	if err := waitHere(c.Context, p, before, func(n api.Report) (bool, error) { return n.Waiting == "", nil }); err != nil {
		return err
	}
	return finish(c, "restart", struct{}{})
}

// waitHere waits until this host's daemon was started after a moment and done
// accepts what it reports.
func waitHere(ctx context.Context, p *progress, after time.Time, done func(api.Report) (bool, error)) error {
	ctx, cancel := context.WithTimeoutCause(ctx, hereWithin, fmt.Errorf("not within %s", hereWithin))
	defer cancel()
	local := localClient()
	var last error
	for {
		try, end := context.WithTimeout(ctx, 5*time.Second)
		r, err := local.Report(try)
		end()
		switch {
		case err != nil:
			last = err
		case !r.Started.After(after):
			last = errors.New("the one before has not ended")
		default:
			ok, err := done(r)
			if ok || err != nil {
				return err
			}
			last = fmt.Errorf("it is not healthy yet %s", r.Waiting)
		}
		p.say("waiting for this host's daemon to start again")
		if !pause(ctx, 200*time.Millisecond) {
			return fmt.Errorf("%w: this host's daemon: %w. It goes on by itself: see pgha status, and repeat the command", context.Cause(ctx), last)
		}
	}
}

// pause waits for d and says whether ctx still runs.
func pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}
