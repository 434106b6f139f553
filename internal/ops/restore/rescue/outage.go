package rescue

import (
	"context"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

// firstReadTimeout exceeds the time after which a node reports its repository during an outage, unless its WAL takes longer to read.
const firstReadTimeout = ordinaryOutage + firstAnswerTimeout + repositoryInterval

// ObserveOutage asks the data nodes about their copies of the data, and waits for those that are still reading them.
// answersTasks tells a node that was too busy for a report from one that is off.
func ObserveOutage(ctx context.Context, n *node.Node, answersTasks func(cluster.Member) bool) Outage {
	for start := time.Now(); ; {
		w := n.World()
		members := slices.DeleteFunc(slices.Clone(w.Members), func(m cluster.Member) bool { return m.Role != cluster.RoleData })
		reports := n.Peers.FetchReports(ctx, members)
		reports[n.Config.Name] = n.Report(ctx)
		mustWait := !w.RestoreUnfinished() && isStillReading(reports)
		if mustWait && time.Since(start) < firstReadTimeout && poll.Sleep(ctx, time.Second) {
			continue
		}
		for _, m := range members {
			if _, answers := reports[m.Name]; !answers && answersTasks(m) {
				reports[m.Name] = api.Report{} // its data is unknown, not absent
			}
		}
		return DescribeOutage(n.Config.Name, w, reports)
	}
}

// isStillReading reports whether there is no primary, and a node has yet to describe its repository and its WAL.
func isStillReading(reports map[string]api.Report) (isReading bool) {
	for _, r := range reports {
		if r.Gate.AdmitsWriters() {
			return false
		}
		willDescribe := r.DataDir.State != "" && r.OutOfService == "" // version 0.5.0 describes neither its data nor its repository
		if willDescribe && r.Repository.State == "" {
			isReading = true
		}
	}
	return isReading
}

// DescribeOutage collects what the data nodes report. A node without a report is not in service.
func DescribeOutage(self string, w node.World, reports map[string]api.Report) Outage {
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
