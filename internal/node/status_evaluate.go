package node

import (
	"context"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
	"pgha/internal/pg/patroni"
	"pgha/supervisor/confine"
)

// maxViewAge is the maximum age of the last read of Patroni's keys. One failed reconcile pass is normal when the etcd leader changes.
const maxViewAge = 10 * time.Second

// Status fetches every member's report and evaluates the cluster's health.
func (n *Node) Status(ctx context.Context) api.Status {
	if s := n.host.OutOfService(); s != nil {
		return *s
	}
	w := n.World()
	reports := n.Peers.FetchReports(ctx, w.Members)
	reports[n.Config.Name] = n.host.Report(ctx)
	return n.EvaluateStatus(ctx, w, reports)
}

// electionGracePeriod is how long a missing etcd leader goes unreported, counted from the last read of Patroni's keys (one per
// reconcile pass). pgha moves the leadership itself, and clients notice neither that nor an election.
var electionGracePeriod = ReconcileInterval.idle + 3*time.Second

// EvaluateStatus builds the cluster status from the members' reports, including this node's.
func (n *Node) EvaluateStatus(ctx context.Context, w World, reports map[string]api.Report) api.Status {
	self := reports[n.Config.Name]
	s := api.Status{Cluster: n.State.ClusterName, ClusterID: n.State.ClusterID,
		SeenBy: n.Config.Name, At: time.Now(), Waiting: self.Waiting}
	o := observation{async: w.Settings.Async, maxLag: w.maxLag(), paused: w.View.Paused, restoring: w.Restoring, major: w.Major}
	etcd, err := n.host.Etcd(ctx)
	if err == nil {
		o.quorum = etcd.HasLeader
		o.electing = !etcd.HasLeader && time.Since(w.ViewReadAt) < electionGracePeriod
		o.hasView = !etcd.HasLeader || time.Since(w.ViewReadAt) < maxViewAge
		o.partitioned = !etcd.HasLeader && !o.electing && anyVoterHasLeader(reports)
	}
	o.leader, o.unreachableLeader = n.findPrimary(ctx, w, reports)
	for _, m := range w.Members {
		o.members = append(o.members, memberStatus(m, w.View, etcd, o.leader, reports))
		for _, c := range reports[m.Name].ActiveConditions() {
			o.reported = append(o.reported, c.On(m.Name).ShownAs(m.Name+": "+c.String()))
		}
	}
	o.applyEvidence(reports)
	s.ActiveSite = o.applySites(w, n.Peers.withLastReports(reports))
	if o.leader == "" && o.unreachableLeader == "" {
		o.promoting = w.View.Leader
	}
	if s.Gate = gateStatus(reports); s.Gate != nil {
		o.lastPrimary, s.Gate.Failovers = s.Gate.Last, n.Failovers(ctx, 5)
	}
	s.Backups = w.Backups.With(reports[o.leader].Postgres.Archive, s.At)
	o.problems = slices.Concat(maintenanceConditions(w.Members, s.At), orphanMembers(w.Members, etcd.Members), s.Backups.Conditions(s.At),
		caExpiry(self.Trusted, s.At, 0, caUrgentWindow), api.ClosedGate(o.leader, reports[o.leader].Gate))
	s.Updates = api.NewUpdates(w.Settings.UpdateWindow, w.UpdateRun, s.At)
	updateProblems, updateNotes := s.Updates.Conditions(s.At)
	o.problems = append(o.problems, updateProblems...)
	if !o.hasView {
		o.problems = append(o.problems, self.ActiveConditions()...)
	}
	o.strict, o.syncLeader, o.strictCopies = w.Settings.Strict, w.View.Sync.Leader, w.View.Sync.Strict
	v := explainWrites(o, explainStrict(o, assess(o)))
	s.OnlyReadOnly = onlyReadOnly(o, v)
	s.Members, s.Leader = o.members, o.leader
	s.Health, s.Promise, s.Survives, s.Verdict = v.health, v.durability, v.survives, v.text
	s.Generation = n.host.Generation()
	s.Floating = floatingStatus(w, reports)
	s.Problems, s.Paused = self.Problems, w.View.Paused
	s.Restoring, s.Undo, s.Major, s.JoinTokens = w.Restoring, w.Undo, w.Major, w.Tokens
	if w.Planned != nil {
		s.Planned = &w.Planned.PlannedSwitchover
	}
	if !hasQuorum(o) {
		v.todo = withAdvice(v, v.todo, n.localQuorumAdvice(w.Members, reports))
	}
	var first api.Conditions // no other remedy works without the address
	if addrs, err := net.InterfaceAddrs(); err == nil {
		first = lostAddress(n.Config.Name, n.Config.Address, addrs, len(reports) > 1)
	}
	notes := slices.Concat(updateNotes, pendingRestarts(o.members), uninspectedDatabases(o.members), w.Major.Conditions(),
		caNotes(w, self.Trusted, s.At), s.Backups.KeyConditions())
	s.Conditions = slices.Concat(first, verdictConditions(o, v), notes).Merged()
	s.ToDo = slices.Concat(first.Lines(), v.todo, notes.Lines())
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
func (n *Node) findPrimary(ctx context.Context, w World, reports map[string]api.Report) (leader, unreachableLeader string) {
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

func memberStatus(
	m cluster.Member, v patroni.ClusterView, etcd api.EtcdStatus, leader string, reports map[string]api.Report,
) api.MemberStatus {
	s := api.MemberStatus{Name: m.Name, Role: m.Role, Addr: m.Addr, API: m.APIAddr(), Version: m.Version,
		Etcd: api.EtcdNone, LagBytes: -1, Maintenance: m.Maintenance}
	for _, e := range etcd.Members {
		if e.Name != m.Name && e.PeerURL != m.PeerURL() {
			continue
		}
		s.Etcd = api.EtcdVoter
		if e.Learner {
			s.Etcd = api.EtcdLearner
		}
		s.EtcdLeader = e.ID == etcd.LeaderID
	}
	if m.Role == cluster.RoleData {
		s.PostgresPort = m.Ports.Postgres // PostgreSQL may serve while pgha is down
	}
	s.Sync = slices.Contains(v.Sync.Standbys, m.Name)
	for _, k := range v.Members {
		if k.Name == m.Name {
			s.State, s.Timeline, s.LSN, s.NoFailover = k.State, k.Timeline, k.XLogLocation, k.Tags["nofailover"] == true
		}
	}
	r, ok := reports[m.Name]
	if !ok {
		s.State = ""
		if m.Name == leader { // confirmed by its Patroni
			s.Postgres = api.Primary
		}
		if m.State == cluster.StateJoining {
			s.Waiting = "it has not finished joining"
		}
		return s
	}
	s.Installed = r.Installed
	s.Reachable, s.Version, s.Waiting, s.Problems, s.Upgrade = true, r.Version, r.Waiting, r.Problems, r.Upgrade
	s.Children, s.Certificates, s.EtcdDiffers, s.EtcdUnsure = r.Children, r.Certs, r.Etcd.Differs, r.Etcd.Unsure
	s.EtcdAway = etcdOutageReason(r, etcd.HasLeader)
	s.HostEvent = r.HostEvent
	if m.Role == cluster.RoleData {
		s.Postgres, s.State, s.StartFailure = r.Postgres.Role, r.Postgres.State, r.Postgres.Failure
		s.Astray, s.SystemID, s.Replays = r.Postgres.Astray, r.Postgres.SystemID, r.Postgres.Replays(m.Name)
		s.NotStreaming, s.Unseen, s.Silent = r.Postgres.NotStreaming, r.Unseen, r.Silent
		s.StreamError = r.Postgres.StreamError
		s.Usage = r.Postgres.Usage
		s.ReplayStalledSeconds = r.Postgres.Evidence.ReplayStalled()
		s.LacksCommits = leader == "" && r.Gate != nil && r.Gate.Behind
		for _, l := range r.Lacks {
			if l.Fails != "" {
				s.Fails = append(s.Fails, l.Fails)
			}
		}
		s.RestartPending, s.SettingsPending = r.RestartPending, r.Postgres.PendingRestart
		s.Confinement, s.Contact = confinementLevels(r), r.Contact
		if r.Postgres.Timeline != 0 {
			s.Timeline, s.LSN = r.Postgres.Timeline, r.Postgres.LSN
		}
		if r.Gate != nil && r.Gate.WAL.LSN != 0 && leader == "" { // Patroni knows less about a replica that does not stream
			s.Timeline, s.LSN = r.Gate.WAL.Timeline, r.Gate.WAL.LSN
			s.WALGrows = r.Gate.WALGrows
		}
		s.LagBytes = replicationLag(m.Name, s.LSN, leader, v, reports)
		s.UnreplayedBytes = int64(r.Postgres.Unreplayed)
	}
	for _, c := range r.Certs {
		if s.CertExpires.IsZero() || c.NotAfter.Before(s.CertExpires) {
			s.CertExpires = c.NotAfter
		}
	}
	return s
}

// anyVoterHasLeader ignores learners, which do not notice the loss of their leader.
func anyVoterHasLeader(reports map[string]api.Report) bool {
	for _, r := range reports {
		if r.Etcd.HasLeader && !r.Etcd.Learner {
			return true
		}
	}
	return false
}

// etcdOutageReason returns why a reachable member's etcd is not participating, or "". A missing leader counts only if the local
// member has a leader.
func etcdOutageReason(r api.Report, localHasLeader bool) string {
	switch e := r.Etcd; {
	case e.HasLeader, e.State == "": // healthy, or not reported
		return ""
	case e.MemberID == 0 && e.State != EtcdRunning: // if EtcdRunning, it is only restarting
		return api.EtcdStopped
	case localHasLeader && (e.State != EtcdRunning || !e.LedAt.IsZero() && r.At.Sub(e.LedAt) > electionGracePeriod):
		// leaderless since startup, or for too long
		return api.EtcdDeaf
	}
	return ""
}

// replicationLag returns how many bytes a member is behind the primary, or -1 if unknown. For an unreachable primary it uses the
// position last published in etcd.
func replicationLag(name string, lsn uint64, leader string, v patroni.ClusterView, reports map[string]api.Report) int64 {
	if name == leader {
		return 0
	}
	if lsn == 0 {
		return -1
	}
	head := v.Status.Optime
	if r, ok := reports[leader]; ok && leader != "" {
		head = max(head, r.Postgres.LSN)
	}
	if head <= lsn {
		return 0
	}
	return int64(head - lsn)
}

// orphanMembers reports etcd members that belong to no node. They count as voters, which reduces fault tolerance.
func orphanMembers(roster []cluster.Member, members []api.EtcdMember) (out api.Conditions) {
	for _, e := range members {
		if !slices.ContainsFunc(roster, func(m cluster.Member) bool { return m.Name == e.Name || m.PeerURL() == e.PeerURL }) {
			id, message :=
				fmt.Sprintf("%x", e.ID), fmt.Sprintf("etcd has a member %q (%s) that is not a node of this cluster", e.Name, e.PeerURL)
			out = append(out, api.CodeEtcdOrphanMember.New(message, "pgha member remove "+id).About(id))
		}
	}
	return out
}

// caUrgentWindow is how long before the CA's expiry the cluster becomes degraded. An expired CA cannot be rotated, because no
// node would trust its successor.
const caUrgentWindow = 90 * 24 * time.Hour

// caExpiry reports the signing CA if its remaining lifetime is in [from, to).
func caExpiry(trusted []api.CAReport, now time.Time, from, to time.Duration) api.Conditions {
	if len(trusted) == 0 {
		return nil
	}
	at := trusted[0].NotAfter
	if left := max(0, at.Sub(now)); left < from || left >= to {
		return nil
	}
	message := "the CA expires on " + at.UTC().Format(time.DateOnly) + ", after which the nodes cannot connect to each other"
	return api.Conditions{api.CodeCAExpiring.New(message, "pgha rotate ca")}
}

// caNotes reports a CA rotation that is due or unfinished.
func caNotes(w World, trusted []api.CAReport, now time.Time) api.Conditions {
	if w.CA == nil || w.CA.Phase == cluster.CADone {
		if due := caExpiry(trusted, now, caUrgentWindow, pki.CARotationWindow); due != nil {
			due[0].Severity = api.SeverityNote
			return due
		}
	}
	if w.CA == nil {
		return nil
	}
	var behind []string
	for _, m := range w.Members {
		if w.Applied[m.Name].CA < w.CA.Step {
			behind = append(behind, m.Name)
		}
	}
	slices.Sort(behind)
	since := w.CA.At.Local().Format(time.DateTime)
	switch {
	case len(behind) > 0:
		message := fmt.Sprintf("the CA is being replaced (started %s), and the change is still pending on %s",
			since, strings.Join(behind, " and "))
		remedy := "nodes apply it automatically when they can (pgha rotate ca" + CAFlag(w.CA.Phase) + " waits for that)"
		return api.Conditions{api.CodeCARotating.New(message, remedy)}
	case w.CA.Phase != cluster.CADone:
		return api.Conditions{api.CodeCARotating.New("the CA is being replaced ("+DescribeCA(w.CA)+" since "+since+")",
			CANextStep(w.CA.Phase))}
	}
	return nil
}

// lostAddress reports a host that no longer has the node's address. Rejoining is advised only if other members
// answer: without them, a reset may destroy the cluster.
func lostAddress(node string, own netip.Addr, have []net.Addr, others bool) api.Conditions {
	var now []string
	for _, a := range have {
		p, err := netip.ParsePrefix(a.String())
		if err != nil {
			continue
		}
		if p.Addr().Unmap() == own.Unmap() {
			return nil
		}
		if !p.Addr().IsLoopback() && !p.Addr().IsLinkLocalUnicast() {
			now = append(now, p.Addr().String())
		}
	}
	other := "; if all hosts have new ones: pgha help all-hosts-have-new-addresses"
	if others {
		other = ", or pgha reset and join again"
	}
	message := fmt.Sprintf("this host no longer has its cluster address %s (it has %s)", own, strings.Join(now, ", "))
	return api.Conditions{api.CodeAddressLost.New(message, "restore that address"+other).On(node)}
}

// confinementLevels returns the confinement level of each process on a node.
func confinementLevels(r api.Report) map[string]confine.Level {
	levels := map[string]confine.Level{}
	add := func(name string, s *confine.State) {
		if s != nil {
			levels[name] = s.Level
		}
	}
	for _, c := range r.Children {
		add(c.Name, c.Confinement)
	}
	if add(api.PartPostgres, r.Postgres.Confinement); len(levels) == 0 {
		return nil
	}
	return levels
}

// maintenanceConditions returns a condition for each node in maintenance.
func maintenanceConditions(members []cluster.Member, now time.Time) (out api.Conditions) {
	for _, m := range members {
		if mt := m.Maintenance; mt != nil {
			message := fmt.Sprintf("%s is in maintenance, for %s so far (%s%s)",
				m.Name, api.Age(now.Sub(mt.Since)), mt.By, api.Because(mt.Reason))
			out = append(out, api.CodeMaintenance.New(message, "pgha maintenance leave "+m.Name).On(m.Name))
		}
	}
	return out
}

// uninspectedDatabases reports databases whose dependencies are unknown. It is a note, as a very large one may stay so.
func uninspectedDatabases(members []api.MemberStatus) (out api.Conditions) {
	for _, m := range members {
		if n := len(m.Silent); n > 0 {
			more := ""
			if n > 1 {
				more = fmt.Sprintf(" and %d more", n-1)
			}
			message := m.Name + ": database " + m.Silent[0] + more +
				": the check for missing extensions and locales keeps failing"
			out = append(out, api.CodeDatabaseUninspected.New(message, "pgha logs postgres").On(m.Name))
		}
	}
	return out
}

// pendingRestarts reports changes that wait for a restart. They are notes, as the cluster works as before meanwhile.
func pendingRestarts(members []api.MemberStatus) api.Conditions {
	programs, settings := map[string]string{}, map[string]string{}
	for _, m := range members {
		var parts []string
		for _, p := range m.RestartPending {
			parts = append(parts, p.Part)
		}
		if len(parts) > 0 {
			programs[m.Name] = m.Name + api.Paren(strings.Join(parts, ", "))
		}
		if m.SettingsPending {
			settings[m.Name] = m.Name
		}
	}
	// Each node gets a condition, and all share one line.
	perNode := func(code api.Code, where map[string]string, format, remedy string) (out api.Conditions) {
		line := fmt.Sprintf(format, strings.Join(slices.Sorted(maps.Values(where)), " and ")) + ": " + remedy
		for _, name := range slices.Sorted(maps.Keys(where)) {
			out = append(out, code.New(fmt.Sprintf(format, where[name]), remedy).On(name).ShownAs(line))
		}
		return out
	}
	return slices.Concat(installedVersionsToDo(members),
		perNode(api.CodePackagesPending, programs, "new versions are installed on %s, but the old ones are still running",
			"pgha upgrade postgres"),
		perNode(api.CodeSettingsPending, settings, "changed settings need a restart of PostgreSQL on %s",
			"pgha restart --rolling --pending"))
}
