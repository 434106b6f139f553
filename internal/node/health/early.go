package health

import (
	"fmt"
	"slices"
	"time"

	"pgha/api"
)

// Thresholds of early warnings. These are notes, because pgha still works as usual and must hold up no operation.
const (
	maxClockDrift = 2 * time.Second // a join tolerates a little more
	maxReceiveLag = 256 << 20       // bytes
)

// driftingClocks compares each clock with the median, because there is no reference. The offsets are lower bounds, so a slow answer
// never looks like a drift.
func driftingClocks(o observation, reports map[string]api.Report) (out api.Conditions) {
	if len(reports) < 2 || len(o.dates.causes) > 0 {
		return nil
	}
	var offsets []time.Duration
	for _, r := range reports {
		offsets = append(offsets, r.ClockOffset)
	}
	slices.Sort(offsets)
	for _, m := range o.members {
		if drift := (reports[m.Name].ClockOffset - offsets[len(offsets)/2]).Abs(); m.Reachable && drift > maxClockDrift {
			message := fmt.Sprintf("the clock of %s differs from the others by %s", m.Name, drift.Round(time.Second))
			out = append(out, api.CodeClockDrift.New(message, "check timedatectl on each node: pgha help wrong-clock").On(m.Name))
		}
	}
	return out
}

// laggingReplicas omits remote replicas, which are judged by their recovery point.
func laggingReplicas(o observation) (out api.Conditions) {
	for _, m := range o.members {
		if o.leader != "" && m.Postgres == api.Replica && !m.NotStreaming && !m.Remote && m.LagBytes > maxReceiveLag {
			message := m.Name + " is " + api.LagText(m.LagBytes) + " behind the primary"
			out = append(out, api.CodeReplicaLagging.New(message, "wait; if the lag grows, its disk or the network is too slow").On(m.Name))
		}
	}
	return out
}
