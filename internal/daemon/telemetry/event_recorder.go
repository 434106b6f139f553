package telemetry

import (
	"fmt"
	"strings"
	"time"

	"pgha/api"
	"pgha/embedded"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

// This file turns unplanned changes into events. Each node reports on its own processes; the etcd leader's node reports on other
// nodes and on the quorum.

// minReportedQuorumLoss filters out elections, which take a second or two.
const minReportedQuorumLoss = 3 * time.Second

// eventRecorder holds the last observed state, to emit one event per change.
type eventRecorder struct {
	unreachableSince map[string]time.Time // by node
	lastSeen         map[string]time.Time // by node
	quorumLostAt     time.Time            // zero while there is a quorum
	aloneSince       time.Time            // zero unless this node is a primary without a synchronous replica
}

// RecordChildRestarts emits an event when Patroni, HAProxy or PgBouncer has restarted. Only the reconciler calls it.
func (t *Telemetry) RecordChildRestarts() {
	for _, p := range t.parts.Programs.Children() {
		st := p.Status()
		old := t.pids[st.Name]
		if st.PID == 0 || st.PID == old {
			continue
		}
		t.pids[st.Name] = st.PID
		if old != 0 {
			t.n.Event(api.EventRestart, t.n.Config.Name, api.ActorPgha, "%s was restarted as process %d, previously %d%s",
				st.Name, st.PID, old, api.Paren(st.Reason))
		}
	}
}

// RecordClusterChanges emits events about the replicas, the quorum and the peers. Its calls must not overlap.
func (t *Telemetry) RecordClusterChanges(st embedded.Status) {
	t.recorder.recordSyncChanges(t.n, time.Now())
	t.recorder.recordQuorumLoss(t.n, st, time.Now())
	t.recorder.recordPeerChanges(t.n, t.n.World().Members, st.IsLeader, time.Now())
}

// recordPeerChanges tracks which members are reachable. Only the leader emits events.
func (r *eventRecorder) recordPeerChanges(n *node.Node, members []cluster.Member, isLeader bool, now time.Time) {
	if r.unreachableSince == nil {
		r.unreachableSince, r.lastSeen = map[string]time.Time{}, map[string]time.Time{}
	}
	recent := n.Peers.RecentReports()
	for _, m := range members {
		if m.Name == n.Config.Name || m.State != cluster.StateMember {
			continue
		}
		_, reachable := recent[m.Name]
		since, wasUnreachable := r.unreachableSince[m.Name]
		switch {
		case reachable && wasUnreachable:
			delete(r.unreachableSince, m.Name)
			if isLeader {
				n.ResolvedEvent(m.Name, "pgha on %s answers again, after %s",
					m.Name, now.Sub(since).Round(time.Second))
			}
		case !reachable && !wasUnreachable && !r.lastSeen[m.Name].IsZero():
			r.unreachableSince[m.Name] = r.lastSeen[m.Name]
			if isLeader {
				n.Event(api.EventFault, m.Name, api.ActorPgha, "pgha on %s does not answer", m.Name)
			}
		}
		if reachable {
			r.lastSeen[m.Name] = recent[m.Name].At
		}
	}
}

// recordQuorumLoss emits an event about a quorum loss once the quorum is back.
func (r *eventRecorder) recordQuorumLoss(n *node.Node, st embedded.Status, now time.Time) {
	switch {
	case !st.HasLeader && r.quorumLostAt.IsZero():
		r.quorumLostAt = now
	case st.HasLeader && !r.quorumLostAt.IsZero():
		if outage := now.Sub(r.quorumLostAt); outage > minReportedQuorumLoss && st.IsLeader {
			n.ResolvedEvent("", "etcd has a quorum again, after %s without one", outage.Round(time.Second))
		}
		r.quorumLostAt = time.Time{}
	}
}

// recordSyncChanges emits an event on the primary when it loses its last synchronous replica, and when it has one again.
func (r *eventRecorder) recordSyncChanges(n *node.Node, now time.Time) {
	w, self := n.World(), n.Config.Name
	switch {
	case !w.ViewFresh:
	case w.View.Leader != self || !w.View.Synchronous():
		r.aloneSince = time.Time{}
	case w.View.Sync.Leader == self || w.View.Sync.Leader == "":
		if text := r.observeSync(self, w.View.Sync.Standbys, w.Settings.Strict, now); text != "" {
			n.Event(api.EventRole, self, api.ActorPgha, "%s", text)
		}
	}
}

// observeSync tracks whether the primary has synchronous replicas. It returns the text of a change, or "".
func (r *eventRecorder) observeSync(primary string, standbys []string, strict bool, now time.Time) string {
	switch since := r.aloneSince; {
	case len(standbys) == 0 && since.IsZero():
		r.aloneSince = now
		if strict {
			return "no replica is in sync: writes wait, because strict mode is on"
		}
		return "no replica is in sync: new commits are on " + primary + " alone"
	case len(standbys) > 0 && !since.IsZero():
		r.aloneSince = time.Time{}
		return fmt.Sprintf("commits are on %s and %s, after %s without a synchronous replica",
			primary, strings.Join(standbys, ", "), now.Sub(since).Round(time.Second))
	}
	return ""
}
