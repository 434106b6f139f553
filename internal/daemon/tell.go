package daemon

import (
	"time"

	"pgha/api"
	"pgha/embedded"
	"pgha/internal/model/cluster"
)

// What happens by itself becomes events here: to PostgreSQL and the children of
// this node, told by the node; to other nodes and to the quorum, told by the node
// that leads etcd.

// quorumMissed is how long a quorum must have been away to be worth an event: an
// election takes a second or two.
const quorumMissed = 3 * time.Second

// chronicler remembers what was told last.
type chronicler struct {
	pids   map[string]int       // by child: as it was seen last
	silent map[string]time.Time // by node: since when it has not answered
	heard  map[string]time.Time // by node: when it answered last
	lostAt time.Time            // since when there is no quorum
}

// children tells of Patroni, HAProxy and PgBouncer that were started again.
func (t *chronicler) children(n *Daemon) {
	if t.pids == nil {
		t.pids = map[string]int{}
	}
	for _, p := range n.programs.Children() {
		st := p.Status()
		old := t.pids[st.Name]
		if st.PID == 0 || st.PID == old {
			continue
		}
		t.pids[st.Name] = st.PID
		if old != 0 {
			n.Event(api.EventRestart, n.Config.Name, api.ActorPgha, "%s was started again, as process %d instead of %d%s", st.Name, st.PID, old, api.Paren(st.Reason))
		}
	}
}

// peers notes which members stop and begin to answer, and tells it on the node
// that leads.
func (t *chronicler) peers(n *Daemon, roster []cluster.Member, leads bool, now time.Time) {
	if t.silent == nil {
		t.silent, t.heard = map[string]time.Time{}, map[string]time.Time{}
	}
	lately := n.Peers.Lately()
	for _, m := range roster {
		if m.Name == n.Config.Name || m.State != cluster.StateMember {
			continue
		}
		_, answers := lately[m.Name]
		since, silent := t.silent[m.Name]
		switch {
		case answers && silent:
			delete(t.silent, m.Name)
			if leads {
				n.Event(api.EventFault, m.Name, api.ActorPgha, "pgha on %s answers again, after %s", m.Name, now.Sub(since).Round(time.Second))
			}
		case !answers && !silent && !t.heard[m.Name].IsZero():
			t.silent[m.Name] = t.heard[m.Name]
			if leads {
				n.Event(api.EventFault, m.Name, api.ActorPgha, "pgha on %s does not answer", m.Name)
			}
		}
		if answers {
			t.heard[m.Name] = lately[m.Name].At
		}
	}
}

// quorum tells, when it is back, that there was none.
func (t *chronicler) quorum(n *Daemon, st embedded.Status, now time.Time) {
	switch {
	case !st.HasLeader && t.lostAt.IsZero():
		t.lostAt = now
	case st.HasLeader && !t.lostAt.IsZero():
		if away := now.Sub(t.lostAt); away > quorumMissed && st.IsLeader {
			n.Event(api.EventFault, "", api.ActorPgha, "etcd has a majority again; it had none for %s", away.Round(time.Second))
		}
		t.lostAt = time.Time{}
	}
}
