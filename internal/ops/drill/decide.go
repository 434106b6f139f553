package drill

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/gate"
	"pgha/internal/model/cluster"
)

// maxWait keeps the probe's row IDs within the size limit of a task's response.
const maxWait = time.Hour

func validate(req api.DrillRequest) error {
	if !slices.Contains([]string{api.DrillSwitchover, api.DrillCrash, api.DrillIsolate, api.DrillWatch}, req.Fault) {
		return cluster.Errorf(cluster.CodeBadRequest, "the fault %.40q is unknown: use switchover, crash or isolate", req.Fault)
	}
	if req.Wait < time.Second || req.Wait > maxWait {
		return cluster.Errorf(cluster.CodeBadRequest, "--wait %s is out of range: give a time from 1s to 1h", req.Wait)
	}
	return nil
}

// decideStart returns the reason why the node that sees s must not start a drill, or nil.
func decideStart(s api.Status) error {
	var replicas []string
	for _, m := range s.Members {
		if m.Postgres == api.Replica && !m.Remote {
			replicas = append(replicas, m.Name)
		}
	}
	switch {
	case s.Paused:
		return cluster.Errorf(cluster.CodeConflict, "automatic failover is paused: run pgha resume, then repeat the drill")
	case !s.FitForMaintenance() || !s.Survives:
		return cluster.Errorf(cluster.CodeConflict, "a drill needs a healthy cluster, and the status is %q: see pgha status", s.Health)
	case slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool { return m.Name == s.SeenBy && m.Remote }):
		return cluster.Errorf(cluster.CodeConflict, "%s is outside the active site: run the drill on %s", s.SeenBy, api.OrList(replicas))
	case !slices.Contains(replicas, s.SeenBy):
		return cluster.Errorf(cluster.CodeConflict, "%s is not a replica, and only a replica can measure the primary's failure: run the drill on %s",
			s.SeenBy, strings.Join(replicas, " or "))
	}
	return nil
}

// decideFailures returns the reasons why a drill has failed; none if it has passed.
func decideFailures(r api.DrillReport) []string {
	failures := []string{}
	fail := func(format string, args ...any) { failures = append(failures, fmt.Sprintf(format, args...)) }
	switch {
	case r.Lost == nil || r.Acknowledged == 0:
		fail("The acknowledged commits could not be checked.")
	case *r.Lost > 0:
		fail("%d of %d acknowledged commits were lost.", *r.Lost, r.Acknowledged)
	}
	if r.NewPrimary == "" {
		fail("No other node took over from %s and acknowledged a commit in time.", r.OldPrimary)
		return failures
	}
	switch {
	case r.FencingMargin == nil && r.Fault != api.DrillWatch: // a power cut ends the probe too
		fail("Fencing was not measured: the daemon on %s restarted or did not respond.", r.OldPrimary)
	case r.FencingMargin != nil && *r.FencingMargin <= 0:
		fail("%s still answered as a primary after the first commit on %s.", r.OldPrimary, r.NewPrimary)
	}
	if a := r.Application; a != nil && !a.Resumed {
		fail("The application did not write again through %s in time.", a.DescribeRoute())
	}
	if r.RedundantAfter == nil {
		fail("Redundancy did not return in time.")
	}
	return failures
}

// notProven lists the limits of a drill's evidence.
func notProven(r api.DrillReport) []string {
	var limits []string
	if r.Fault != api.DrillWatch {
		limits = append(limits, "That the cluster survives a real power cut.")
	}
	if r.Fault == api.DrillSwitchover {
		limits = append(limits, "That the cluster detects a failure: a switchover is planned.")
	}
	if r.FencingMargin == nil || r.Fault != api.DrillIsolate {
		limits = append(limits, "That a primary that keeps running without a network blocks its clients.")
	}
	if r.Replication == "async" {
		limits = append(limits, "That applications lost no commit: replication is asynchronous, and only the drill's commits were counted.")
	}
	switch {
	case r.Application == nil:
		limits = append(limits, "That a client of the failed host recovers: the drill's application could not connect.")
	case r.Application.Route == api.RouteFloating:
		limits = append(limits, "That other hosts follow the floating address: the drill's application runs on a data node.")
	default:
		limits = append(limits, "That a load balancer follows the primary: the drill's application connects to the nodes.")
	}
	return append(limits, "That your applications have the printed settings, and reconnect.",
		"That the times are the same under another load.",
		"That a backup can be restored now: the restore check is not part of the drill.")
}

// findOwnFailover returns the first failover from the old primary after the fault. A drill causes only one, so a later one is real.
func findOwnFailover(newestFirst []gate.Failover, epochBefore uint64, old string) (gate.Failover, bool) {
	for _, f := range slices.Backward(newestFirst) {
		if f.Epoch > epochBefore {
			return f, f.From == old
		}
	}
	return gate.Failover{}, false
}

// longestGap returns the longest time without an answer, from the first answer until end.
func longestGap(answers []answer, end time.Time) (gap time.Duration, start time.Time) {
	for _, a := range slices.Backward(answers) {
		if d := end.Sub(a.received); d > gap {
			gap, start = d, a.received
		}
		end = a.received
	}
	return gap, start
}

// isRedundant reports whether the old primary follows the new one and the cluster can survive the next failure.
func isRedundant(s api.Status, old string) bool {
	return s.Survives && slices.ContainsFunc(s.Members, func(m api.MemberStatus) bool {
		return m.Name == old && m.Postgres == api.Replica && !m.NotStreaming
	})
}
