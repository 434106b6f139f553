package health

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/pg/patroni"
)

// maxViewAge is the maximum age of the last read of Patroni's keys. One failed reconcile pass is normal when the etcd leader changes.
const maxViewAge = 10 * time.Second

// Status fetches every member's report and evaluates the cluster's health.
func Status(ctx context.Context, n *node.Node) api.Status {
	w := n.World()
	reports := fetchReports(ctx, n, w.Members)
	s := Evaluate(ctx, n, w, reports)
	latest := n.World()
	if s.Leader != "" || latest.View.Leader == w.View.Leader {
		return s
	}
	// Waiting for a lost primary takes longer than its failover, so ask the other members again.
	answered := slices.DeleteFunc(slices.Clone(latest.Members), func(m cluster.Member) bool {
		_, ok := reports[m.Name]
		return !ok
	})
	return Evaluate(ctx, n, latest, fetchReports(ctx, n, answered))
}

func fetchReports(ctx context.Context, n *node.Node, members []cluster.Member) map[string]api.Report {
	reports := n.Peers.FetchReports(ctx, members)
	reports[n.Config.Name] = n.Report(ctx)
	return reports
}

// electionGracePeriod is how long a missing etcd leader goes unreported, counted from the last read of Patroni's keys (one per
// reconcile pass). pgha moves the leadership itself, and clients notice neither that nor an election.
var electionGracePeriod = node.ReconcileInterval.Idle() + 3*time.Second

// Evaluate builds the cluster status from the members' reports, including this node's.
func Evaluate(ctx context.Context, n *node.Node, w node.World, reports map[string]api.Report) api.Status {
	w = markStopped(w, reports)
	self := reports[n.Config.Name]
	s := api.Status{Cluster: n.State.ClusterName, ClusterID: n.State.ClusterID,
		SeenBy: n.Config.Name, At: time.Now(), Waiting: self.Waiting}
	if self.OutOfService != "" {
		s.Waiting = "" // its start will not finish
	}
	o := observation{async: w.Settings.Async, maxLag: w.View.MaxLag(), paused: w.View.Paused, restoring: w.Restoring, major: w.Major}
	etcd, err := n.EtcdStatus(ctx)
	if err == nil && self.OutOfService == "" {
		o.quorum = etcd.HasLeader
		o.electing = !etcd.HasLeader && time.Since(w.ViewReadAt) < electionGracePeriod
		o.hasView = !etcd.HasLeader || time.Since(w.ViewReadAt) < maxViewAge
	}
	o.partitioned = !o.quorum && !o.electing && anyVoterHasLeader(reports)
	o.self, o.servingPeer = n.Config.Name, findServingPeer(reports)
	o.leader, o.unreachableLeader = findPrimary(ctx, n, w, reports)
	for _, m := range w.Members {
		member := memberStatus(m, w.View, etcd, o.leader, reports)
		member.Data = w.Data[m.Name]
		if self.OutOfService != "" {
			member.Data = api.DataState{Reported: reports[m.Name].Damage}
		}
		if !member.Reachable && o.leader == "" {
			member.SeenRepository = findSeenRepository(m.Name, n.LastKnown().Repositories, reports)
		}
		o.members = append(o.members, member)
		o.reported = append(o.reported, reportedConditions(n, m.Name, reports)...)
	}
	o.applyEvidence(reports)
	o.dates = observeDates(n, w.Members, reports)
	o.applyPathFaults(n, reports)
	s.ActiveSite = o.applySites(w, n.Peers.WithLastReports(reports))
	if o.leader == "" && o.unreachableLeader == "" {
		o.promoting = w.View.Leader
	}
	if reports[o.promoting].Gate.AdmitsWriters() {
		o.unconfirmed = o.promoting
	}
	s.Gate = gateStatus(reports)
	if s.Gate != nil {
		o.lastPrimary, s.Gate.Failovers = s.Gate.Last, n.Failovers(ctx, 5)
	}
	s.Backups = w.Backups.With(reports[o.leader].Postgres.Archive, s.At).Within(reports, o.leader != "")
	o.problems = slices.Concat(maintenanceConditions(w.Members, s.At), orphanMembers(w.Members, etcd.Members),
		s.Backups.Conditions(n.Now()), caExpiry(self.Trusted, n.Now(), 0, caUrgentWindow),
		api.ClosedGate(o.leader, reports[o.leader].Gate))
	s.Updates = api.NewUpdates(w.Settings.UpdateWindow, w.UpdateRun, s.At)
	updateProblems, updateNotes := s.Updates.Conditions(s.At)
	o.problems = append(o.problems, updateProblems...)
	if !node.HasMember(w.Members, o.self) { // it has not read the member list yet
		o.reported = append(o.reported, reportedConditions(n, o.self, reports)...)
	}
	o.reported = append(checkOwnAddress(ctx, n, o), o.reported...)
	o.isNew = o.hasView && o.quorum && o.lastPrimary == "" && w.View.SystemID == ""
	o.strict, o.syncLeader, o.strictCopies = w.Settings.Strict, w.View.Sync.Leader, w.View.Sync.Strict
	s.Generation = n.Generation()
	s.Detached = n.Generations().Detached
	s.Floating = floatingStatus(w, reports)
	s.Problems, s.Paused = self.Problems, w.View.Paused
	s.Operations = runningOperations(w, reports)
	s.Restoring = w.Restoring
	s.Undo = w.Undo
	s.Major = w.Major
	s.JoinTokens = w.Tokens
	if w.Planned != nil {
		s.Planned = &w.Planned.PlannedSwitchover
	}
	notes := slices.Concat(longWork(o.members), updateNotes, pendingRestarts(o.members), uninspectedDatabases(o.members),
		w.Major.Conditions(), invalidDatabases(o.evidence[o.leader]), caNotes(w, self.Trusted, n.Now()), s.Backups.KeyConditions(),
		keptData(o.members), untestedPatroni(w.Members, reports), driftingClocks(o, reports), laggingReplicas(o))
	s.Findings = collectFindings(w, reports, n.Now())
	s = withVerdict(s, o, notes)
	s.PassedDrills = w.PassedDrills
	s.Checklist = buildChecklist(s, w, reports, n.Now())
	return withEndpoints(s, w)
}

// withVerdict adds the health, its reasons and the remedies. It is pure.
func withVerdict(s api.Status, o observation, notes api.Conditions) api.Status {
	v := explainWrites(o, explainStrict(o, assess(o)))
	s.OnlyReadOnly = onlyReadOnly(o, v)
	v = explainDates(o, v)
	s.Members, s.Leader = o.members, o.leader
	s.Health = v.health
	s.Promise = v.durability
	s.Survives = v.survives
	s.Verdict = v.text
	s.Next = v.next
	s.Conditions = slices.Concat(o.reported.With(api.CodeAddressLost), verdictConditions(o, v), notes).Merged()
	s.ToDo = slices.Concat(putCausesFirst(o, v), notes.Lines())
	return s
}

// checkOwnAddress reports that this host has lost the node's address.
func checkOwnAddress(ctx context.Context, n *node.Node, o observation) api.Conditions {
	addrs, err := net.InterfaceAddrs()
	if err != nil || !n.Config.Address.IsValid() {
		return nil
	}
	lost := lostAddress(n.Config.Name, n.Config.Address, addrs, o.servingPeer != "" && o.servingPeer != o.self)
	for i := range lost {
		if command := addAddressCommand(ctx, n.Config.Address); command != "" {
			lost[i].Command = command
			lost[i].Remedy += "; if no other host has taken it, restore it until the next boot: " + command
		}
	}
	return lost
}

// withEndpoints adds the addresses for clients, and the settings that decide their route.
func withEndpoints(s api.Status, w node.World) api.Status {
	s.Bypass, s.Pooler = w.Settings.Bypass, w.Settings.Pooler
	for _, m := range w.Members {
		if m.Role == cluster.RoleData {
			s.ReadWrite = append(s.ReadWrite, netip.AddrPortFrom(m.Addr, m.Ports.ReadWrite).String())
			s.ReadOnly = append(s.ReadOnly, netip.AddrPortFrom(m.Addr, m.Ports.ReadOnly).String())
			if port := w.Settings.DirectPort; port != 0 {
				s.Direct = append(s.Direct, netip.AddrPortFrom(m.Addr, port).String())
			}
		}
	}
	return s
}

// reportedConditions returns what a member says about itself. Of one that does not answer, only a failed disk is still shown.
func reportedConditions(n *node.Node, name string, reports map[string]api.Report) (out api.Conditions) {
	report, answers := reports[name]
	conditions, prefix := report.ActiveConditions(), name+": "
	if !answers {
		conditions, prefix = n.Peers.LastDiskFailure(name), name+" last reported: "
	}
	for _, c := range conditions {
		line := c.String()
		if name != n.Config.Name && c.Command != "" && c.Remedy == c.Command {
			line = c.Message + "; run on " + name + ": " + c.Command
		}
		out = append(out, c.On(name).ShownAs(prefix+line))
	}
	return out
}

// leaderOf names the primary: the holder of Patroni's leader key, unless its
// own node says that its PostgreSQL is not (yet, or any more) a primary.
func leaderOf(v patroni.ClusterView, reports map[string]api.Report) string {
	if r, ok := reports[v.Leader]; ok && r.Postgres.Role != api.Primary {
		return ""
	}
	return v.Leader
}

// findPrimary returns the serving primary, or else the unreachable holder of the leader key. PostgreSQL outlives pgha, so Patroni
// is queried if the leader's pgha does not respond.
func findPrimary(ctx context.Context, n *node.Node, w node.World, reports map[string]api.Report) (leader, unreachableLeader string) {
	leader = leaderOf(w.View, reports)
	if _, answered := reports[leader]; answered {
		return leader, ""
	}
	for _, m := range w.Members {
		if m.Name == leader && n.PostgresReport(ctx, m.Addr, m.Ports.Patroni).Role != api.Primary {
			return "", leader
		}
	}
	return leader, ""
}

func floatingStatus(w node.World, reports map[string]api.Report) (out []api.Floating) {
	for _, a := range w.Settings.Floating {
		f := api.Floating{Address: a}
		for _, m := range w.Members {
			if r := reports[m.Name].Floating; r.Held && r.Address == a {
				f.Holder = m.Name
				f.ReadWrite = netip.AddrPortFrom(a, m.Ports.ReadWrite).String()
				f.ReadOnly = netip.AddrPortFrom(a, m.Ports.ReadOnly).String()
			}
		}
		var lists []int
		for _, m := range w.DataNodesIn(w.SiteOf(f.Holder)) {
			if r, answers := reports[m.Name]; answers && m.Name != f.Holder {
				lists = append(lists, r.Floating.Connections)
			}
		}
		if len(lists) > 0 {
			f.Connections = slices.Min(lists)
		}
		out = append(out, f)
	}
	return out
}

// gateStatus merges the nodes' gate reports. The highest epoch wins; within an epoch, a report that has seen the owner's gate open wins.
func gateStatus(reports map[string]api.Report) *api.GateStatus {
	var s *api.GateStatus
	for _, r := range reports {
		if g := r.Gate; g != nil && g.Owner != "" && (s == nil || g.Epoch > s.Epoch || g.Epoch == s.Epoch && g.Last == g.Owner) {
			s = &api.GateStatus{Owner: g.Owner, Epoch: g.Epoch, State: g.State, Last: g.Last, Promise: g.Promise}
		}
	}
	if s == nil {
		return nil
	}
	s.Unknown = true
	for name, r := range reports {
		switch g := r.Gate; {
		case g == nil:
		case name == s.Owner:
			s.Unknown = false
			s.Open = g.AdmitsWriters()
			s.Remaining = g.Remaining
			s.Beat = g.Beat
			s.Dropped = g.Dropped
			s.State = g.State
			s.Promise = g.Promise
			s.Why = g.Why
			s.Contact = g.Contact
			s.Alone = g.Alone
		default:
			if s.Candidates == nil {
				s.Candidates = map[string]string{}
			}
			s.Candidates[name] = g.Waits
		}
	}
	return s
}
