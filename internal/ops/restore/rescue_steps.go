package restore

import (
	"context"
	"fmt"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/node/advice"
	"pgha/internal/pg/patroni"
)

// leaderKeyTimeout exceeds the time for which Patroni's leader key outlives a lost primary.
const leaderKeyTimeout = 2 * time.Minute

// firstReadTimeout exceeds the time after which a node reports its repository during an outage, unless its WAL takes longer to read.
const firstReadTimeout = ordinaryOutage + firstAnswerTimeout + repositoryInterval

// observeOutage asks the data nodes about their copies of the data, and waits for those that are still reading them.
func observeOutage(ctx context.Context, n *node.Node) Outage {
	for start := time.Now(); ; {
		w := n.World()
		members := slices.DeleteFunc(slices.Clone(w.Members), func(m cluster.Member) bool { return m.Role != cluster.RoleData })
		reports := n.Peers.FetchReports(ctx, members)
		reports[n.Config.Name] = n.Report(ctx)
		if w.Restoring == nil && isStillReading(reports) && time.Since(start) < firstReadTimeout && poll.Sleep(ctx, time.Second) {
			continue
		}
		for _, m := range members {
			if _, answers := reports[m.Name]; !answers && answersTasks(ctx, n, m) {
				reports[m.Name] = api.Report{} // its data is unknown, not absent
			}
		}
		return describeOutage(n.Config.Name, w, reports)
	}
}

// isStillReading reports whether there is no primary, and a node has yet to describe its repository and its WAL.
func isStillReading(reports map[string]api.Report) (isReading bool) {
	for _, r := range reports {
		if r.Gate.AdmitsWriters() {
			return false
		}
		isReading = isReading || r.DataDir.State != "" && r.OutOfService == "" && r.Repository.State == ""
	}
	return isReading
}

// answersTasks tells a node that was too busy for a report from one that is off.
func answersTasks(ctx context.Context, n *node.Node, m cluster.Member) bool {
	_, err := PreflightTask.RunOn(ctx, n, m, PreflightRequest{})
	return err == nil
}

func describeOutage(self string, w node.World, reports map[string]api.Report) Outage {
	o := Outage{Self: self}
	for _, m := range w.Members {
		if m.Role != cluster.RoleData {
			continue
		}
		r, answers := reports[m.Name]
		d := DataNode{
			Name: m.Name, InService: answers && r.OutOfService == "", Passive: w.IsPassive(m.Name) || m.Maintenance != nil,
			Data: r.DataDir.State, CannotStart: r.Postgres.Failure != "", Repository: r.Repository,
		}
		if r.Gate != nil {
			d.WAL, d.WALGrows = r.Gate.WAL, r.Gate.WALGrows
		}
		o.Nodes = append(o.Nodes, d)
	}
	return o
}

// awaitLeadership waits until it is clear whether there is a primary. With usable data, a switchover may be in progress. Without it,
// etcd may still name a lost primary; a live one renews its write lease.
func awaitLeadership(ctx context.Context, n *node.Node, hasUsableData bool) (node.Leadership, error) {
	l, err := n.Leadership(ctx)
	start, firstRev := time.Now(), l.Rev
	isUnclear := func() bool {
		if hasUsableData {
			return l.Serving() == "" && time.Since(start) < failoverTimeout
		}
		return l.Serving() != "" && l.Rev == firstRev && time.Since(start) < leaderKeyTimeout
	}
	for err == nil && isUnclear() && poll.Sleep(ctx, time.Second) {
		l, err = n.Leadership(ctx)
	}
	return l, err
}

// makeRescue turns a new restore into a rescue. It reserves every timeline that a node may have used without archiving it.
func (op *operation) makeRescue(ctx context.Context, n *node.Node, o Outage) error {
	rescue, err := DecideRescue(o)
	if err != nil {
		return err
	}
	l, err := n.Leadership(ctx)
	if err != nil {
		return err
	}
	highest := max(l.View.NewestTimeline(), l.View.TimelineRules().Next, l.Record.Acked.Timeline)
	if len(rescue.Absent) > 0 {
		highest += patroni.UnrecordedPromotions
	}
	rescue.Traces = tracesOf(l)
	rescue.newerCopies = advice.DescribeNewerCopies(n.Status(ctx).Members, rescue.Node, rescue.Reach)
	op.Rescue, op.Node = &rescue, rescue.Node
	op.ReservedTimeline = uint32(highest)
	return nil
}

// switchTimeline returns the etcd operations that let the restored timeline serve. Deleting Patroni's status key also voids the
// watermark. After a rescue, a node moves the diverged data of an earlier timeline aside instead of rewinding it.
func (op operation) switchTimeline(ctx context.Context, n *node.Node, timeline uint32) ([]clientv3.Op, error) {
	writes := deletePatroniKeys(n, patroni.KeyStatus, patroni.KeySync, patroni.KeyFailover)
	if op.Rescue == nil && !op.WasEmpty {
		return writes, nil
	}
	l, err := n.Leadership(ctx)
	if err != nil || l.View.Config == nil {
		return writes, err
	}
	config, err := l.View.SkipTimelines(int(timeline), 0, true)
	return append(writes, clientv3.OpPut(patroni.Prefix(n.Config.Cluster)+patroni.KeyConfig, config)), err
}

// describeRescue says what a rescue loses.
func (p preflight) describeRescue() string {
	op := p.next
	lost := "Later commits are lost."
	isRestoring := func(d DataNode) bool { return d.Name == op.Node && d.Repository.Continued.LSN != 0 }
	if slices.ContainsFunc(p.outage.Nodes, isRestoring) {
		lost = "It then replays the WAL that remains in its data directory. Any later commits are lost."
	}
	if !op.Target.ArchiveEnd {
		lost = fmt.Sprintf("Every commit after %s is discarded.", op.To)
	}
	premise := "No node in service has usable data."
	if op.Rescue.MustReach.LSN != 0 {
		premise = "No node in service has usable data that is newer than the latest restorable state."
	}
	text := fmt.Sprintf("%s %s restores from the repository, whose WAL was archived until %s. %s",
		premise, op.Node, formatTime(p.nodeResult.Until), lost)
	if newer := op.Rescue.MayBeNewer; len(newer) > 0 {
		text += fmt.Sprintf(" %s may hold newer commits: pgha keeps such data in a directory beside the restored data.",
			api.AndList(newer))
	}
	if op.Rescue.newerCopies != "" {
		text += " A newer copy exists: " + op.Rescue.newerCopies + "."
	}
	for _, d := range p.outage.Nodes {
		if d.Repository.State == api.RepositoryUnreachable {
			text += " The repository of " + d.Name + " could not be checked, and may have newer commits."
		}
	}
	return text
}

// willFollow reports whether it is worth waiting for a replica after the operation.
func (op operation) willFollow(ctx context.Context, n *node.Node, m cluster.Member) bool {
	if !op.needs(m.Name) || op.Rescue != nil && slices.Contains(op.Rescue.MayBeNewer, m.Name) {
		return false
	}
	r, err := n.FetchReport(ctx, m)
	return err != nil || !r.DataDir.Blocked
}
