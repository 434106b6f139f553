package rolling

import (
	"context"
	"regexp"
	"time"

	"pgha/api"
	"pgha/internal/base/schedule"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops"
)

const (
	rejoinInterval = 5 * time.Second
	// rejoinRetryDelay follows a refusal, for example for lack of disk space. The status advises pgha reinit meanwhile.
	rejoinRetryDelay = 10 * time.Minute
)

// missingWALPattern matches the errors of a replica that lacks a part of the WAL. After a rewind, its own segments fill that gap.
var missingWALPattern = regexp.MustCompile(`has already been removed|incorrect prev-link|resource manager`)

// decideRejoin reports whether a remote node has missed a promotion, and the primary lacks the WAL from before it. That is so if the
// primary joined after a forced move. A node that has merely fallen behind is left to the operator, because it would fall behind again.
func decideRejoin(remote api.PostgresReport, primaryTimeline int) bool {
	return missingWALPattern.MatchString(remote.Astray) && remote.Timeline < primaryTimeline
}

// rejoinJob gives the nodes of a former site a new copy of the data if they cannot catch up. Their data is moved aside. It acts while
// primaryTimeline returns the timeline of this node as the primary, and not 0.
func rejoinJob(n *node.Node, runner *ops.Runner, primaryTimeline func() int) schedule.Job {
	notBefore := map[string]time.Time{}
	rejoinOne := func(ctx context.Context) error {
		for name, r := range n.Peers.RecentReports() {
			if !n.InOtherSite(name) || !decideRejoin(r.Postgres, primaryTimeline()) || time.Now().Before(notBefore[name]) {
				continue
			}
			if ops.CheckUnlocked(ctx, n) != nil {
				break
			}
			req := api.OperationRequest{ID: "rejoin", Actor: api.ActorPgha}
			_, err := ops.RunUnattended(ctx, runner, api.OpReinit, api.ReinitRequest{Node: name}, req) // the runner records a failure
			notBefore[name] = time.Now().Add(rejoinRetryDelay)
			return err // the other reports are old by now
		}
		return nil
	}
	return schedule.Job{
		Name: "copy the data to a former site", Long: true, While: func() bool { return cluster.HasSites(n.World().Members) },
		Every: rejoinInterval, WaitFirst: true, Run: rejoinOne,
	}
}
