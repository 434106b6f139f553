package main

import (
	"errors"
	"fmt"
	"time"

	"github.com/urfave/cli/v2"

	"pgha/api"
	"pgha/internal/model/cluster"
)

// upgradeMajor changes PostgreSQL's major version. This host's daemon has to start anew on the
// way: then the operation is asked for once more, and goes on where it is.
func upgradeMajor(c *cli.Context) error {
	if c.Bool("no-download") {
		return errors.New("--no-download is for minor versions: it does not go with --to, --back and --finish")
	}
	req := api.MajorRequest{To: c.Int("to"), Check: c.Bool("check"), Back: c.Bool("back"), Discard: c.Bool("discard"), Finish: c.Bool("finish")}
	if c.IsSet("to") && req.To <= 0 {
		return fmt.Errorf("--to is %d: give a major version such as 17", req.To)
	}
	if err := agree(c, api.OpUpgradeMajor, req); err != nil {
		return err
	}
	p, all := newProgress(), api.MajorResult{}
	var patience time.Time // until when somebody else's lock may be what is left of ours
	for {
		begun := time.Now()
		r, _, err := performAndDecode(c, p, api.OpUpgradeMajor, req)
		if errors.Is(err, cluster.ErrConflict) && time.Now().Before(patience) && pause(c.Context, time.Second) {
			continue
		}
		if err != nil {
			return err
		}
		all.From, all.To, all.Remarks = r.From, r.To, append(all.Remarks, r.Remarks...)
		if r.Pause > 0 {
			all.Pause = r.Pause
		}
		if !r.Again {
			return finish(c, "upgrade", all)
		}
		if err := waitHere(c.Context, p, begun, func(n api.Report) (bool, error) { return n.Etcd.HasLeader, nil }); err != nil {
			return err
		}
		patience = time.Now().Add(lockWithin)
	}
}
