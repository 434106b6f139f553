package main

import (
	"errors"
	"fmt"
	"time"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/model/cluster"
)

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
	p, combined := newProgress(), api.MajorResult{}
	var retryDeadline time.Time // until then, a conflict may be our own stale lock
	for {
		start := time.Now()
		r, _, err := performAndDecode(c, p, api.OpUpgradeMajor, req)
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
