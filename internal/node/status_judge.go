package node

import (
	"context"
	"fmt"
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

// staleView is how old the last look at Patroni's keys may be. A round of reads
// that fails is the normal price of a change of etcd's leader.
const staleView = 10 * time.Second

// Status asks every member for its report and judges the whole.
func (n *Node) Status(ctx context.Context) api.Status {
	if s := n.host.OutOfService(); s != nil {
		return *s
	}
	w := n.World()
	reports := n.Peers.Ask(ctx, w.Members)
	reports[n.Config.Name] = n.host.Report(ctx)
	return n.Judge(ctx, w, reports)
}

// electing is for how long after the last look at Patroni's keys, one of which is in each round,
// etcd may be without a leader before that is news: pgha moves the leadership itself, and neither
// that nor an election is felt by clients.
var electing = Rounds.quiet + 3*time.Second

// Judge says how the cluster is by what its members have reported, this one among
// them.
func (n *Node) Judge(ctx context.Context, w World, reports map[string]api.Report) api.Status {
	self := reports[n.Config.Name]
	s := api.Status{Cluster: n.State.ClusterName, ClusterID: n.State.ClusterID, SeenBy: n.Config.Name, At: time.Now(), Waiting: self.Waiting}
	o := observation{async: w.Settings.Async, maxLag: w.maxLag(), paused: w.View.Paused, restoring: w.Restoring, major: w.Major}
	etcd, err := n.host.Etcd(ctx)
	if err == nil {
		o.quorum = etcd.HasLeader
		o.elects = !etcd.HasLeader && time.Since(w.ViewedAt) < electing
		o.viewed = !etcd.HasLeader || time.Since(w.ViewedAt) < staleView
		o.cutOff = !etcd.HasLeader && !o.elects && ledElsewhere(reports)
	}
	o.leader, o.silent = n.primary(ctx, w, reports)
	for _, m := range w.Members {
		o.members = append(o.members, memberStatus(m, w.View, etcd, o.leader, reports))
	}
	o.heed(reports)
	if o.leader == "" && o.silent == "" {
		o.heir = w.View.Leader
	}
	if s.Gate = gateStatus(reports); s.Gate != nil {
		o.last, s.Gate.Failovers = s.Gate.Last, n.Failovers(ctx, 5)
	}
	o.maintained = maintenanceToDo(w.Members, time.Now())
	o.problems = append(slices.Clone(o.maintained), ghosts(w.Members, etcd.Members)...)
	s.Backups = w.Backups.With(reports[o.leader].Postgres.Archive, s.At)
	o.problems = append(o.problems, s.Backups.ToDo(s.At)...)
	o.problems = append(o.problems, caEnds(self.Trusted, s.At, 0, caUrgent)...)
	o.problems = append(o.problems, shutGate(o.leader, reports[o.leader].Gate)...)
	if !o.viewed {
		o.problems = append(o.problems, self.Problems...)
	}
	o.strict = w.Settings.Strict
	v := explainWrites(o, explainStrict(o, assess(o)))
	s.OnlyReadOnly = onlyReadOnly(o, v)
	s.Members, s.Leader = o.members, o.leader
	s.Health, s.Promise, s.Survives, s.Verdict, s.ToDo = v.health, v.promise, v.survives, v.text, append(append(v.todo, waitingRestarts(o.members)...), silentDatabases(o.members)...)
	s.Generation = n.host.Generation()
	s.Problems, s.Paused = self.Problems, w.View.Paused
	s.Restoring, s.Undo, s.Major, s.JoinTokens = w.Restoring, w.Undo, w.Major, w.Tokens
	s.ToDo = append(s.ToDo, w.Major.ToDo()...)
	if w.Planned != nil {
		s.Planned = &w.Planned.PlannedSwitchover
	}
	s.ToDo = append(append(s.ToDo, caToDo(w, self.Trusted, s.At)...), s.Backups.KeyToDo()...)
	if !hasMajority(o) {
		s.ToDo = withAdvice(v, s.ToDo, n.advice(w.Members, reports))
	}
	if have, err := net.InterfaceAddrs(); err == nil {
		if gone := addressGone(n.Config.Address, have, len(reports) > 1); gone != "" { // nothing else helps before
			s.ToDo = append([]string{gone}, s.ToDo...)
		}
	}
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

// primary returns the primary that serves, or the holder of the leader key that
// answers nothing. PostgreSQL outlives pgha: a primary whose pgha is silent is
// asked through its Patroni.
func (n *Node) primary(ctx context.Context, w World, reports map[string]api.Report) (leader, silent string) {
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

func memberStatus(m cluster.Member, v patroni.ClusterView, etcd api.EtcdStatus, leader string, reports map[string]api.Report) api.MemberStatus {
	s := api.MemberStatus{Name: m.Name, Role: m.Role, Addr: m.Addr, API: m.APIAddr(), Version: m.Version, Etcd: api.EtcdNone, LagBytes: -1, Maintenance: m.Maintenance}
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
		s.PostgresPort = m.Ports.Postgres // it may serve while its pgha is silent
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
		if m.Name == leader { // its Patroni has said so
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
	s.EtcdAway = etcdAway(r, etcd.HasLeader)
	if m.Role == cluster.RoleData {
		s.Postgres, s.State, s.StartFailure = r.Postgres.Role, r.Postgres.State, r.Postgres.Failure
		s.Astray, s.SystemID, s.Replays = r.Postgres.Astray, r.Postgres.SystemID, r.Postgres.Replays(m.Name)
		s.NotStreaming, s.Unseen, s.Silent = r.Postgres.NotStreaming, r.Unseen, r.Silent
		s.ReplayStalledSeconds = r.Postgres.Evidence.ReplayStalled()
		s.LacksCommits = leader == "" && r.Gate != nil && r.Gate.Behind
		for _, l := range r.Lacks {
			if l.Fails != "" {
				s.Fails = append(s.Fails, l.Fails)
			}
		}
		s.RestartPending, s.SettingsPending = r.RestartPending, r.Postgres.PendingRestart
		s.Confinement, s.Contact = confinement(r), r.Contact
		if r.Postgres.Timeline != 0 {
			s.Timeline, s.LSN = r.Postgres.Timeline, r.Postgres.LSN
		}
		s.LagBytes = lagOf(m.Name, s.LSN, leader, v, reports)
	}
	for _, c := range r.Certs {
		if s.CertExpires.IsZero() || c.NotAfter.Before(s.CertExpires) {
			s.CertExpires = c.NotAfter
		}
	}
	return s
}

// ledElsewhere says whether the etcd of any voter has a leader. A learner does not notice
// when its own is gone.
func ledElsewhere(reports map[string]api.Report) bool {
	for _, r := range reports {
		if r.Etcd.HasLeader && !r.Etcd.Learner {
			return true
		}
	}
	return false
}

// etcdAway says why the etcd of a member whose pgha answers takes no part, or "". led says
// that this node's has a leader: without one, that of others is no news.
func etcdAway(r api.Report, led bool) string {
	switch e := r.Etcd; {
	case e.HasLeader, e.State == "": // not told
		return ""
	case e.MemberID == 0 && e.State != EtcdRunning: // or it is only started anew
		return api.EtcdStopped
	case led && (e.State != EtcdRunning || !e.LedAt.IsZero() && r.At.Sub(e.LedAt) > electing): // since its start, or for long
		return api.EtcdDeaf
	}
	return ""
}

// lagOf is how many bytes a member is behind the primary, or behind what the
// primary last wrote to etcd where the primary does not answer; -1 if unknown.
func lagOf(name string, lsn uint64, leader string, v patroni.ClusterView, reports map[string]api.Report) int64 {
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

// ghosts names etcd members that no node of the roster stands behind: they
// count as voters, and eat the tolerance for failures.
func ghosts(roster []cluster.Member, members []api.EtcdMember) []string {
	var out []string
	for _, e := range members {
		if !slices.ContainsFunc(roster, func(m cluster.Member) bool { return m.Name == e.Name || m.PeerURL() == e.PeerURL }) {
			out = append(out, fmt.Sprintf("etcd has a member %q (%s) that is no node of this cluster: pgha member remove %x", e.Name, e.PeerURL, e.ID))
		}
	}
	return out
}

// caUrgent is how long before its CA's end a cluster is no longer well: an ended one cannot
// be replaced, as nobody believes the next.
const caUrgent = 90 * 24 * time.Hour

// caEnds tells of the end of the CA that signs, if that is between two times from now.
func caEnds(trusted []api.CAReport, now time.Time, from, to time.Duration) []string {
	if len(trusted) == 0 {
		return nil
	}
	at := trusted[0].NotAfter
	if left := max(0, at.Sub(now)); left < from || left >= to {
		return nil
	}
	return []string{fmt.Sprintf("the CA ends on %s, and with it every connection among the nodes: pgha rotate ca", at.UTC().Format(time.DateOnly))}
}

// caToDo reminds of a replacement of the CA that has not ended, or is due.
func caToDo(w World, trusted []api.CAReport, now time.Time) []string {
	if w.CA == nil || w.CA.Phase == cluster.CADone {
		if due := caEnds(trusted, now, caUrgent, pki.CALate); due != nil {
			return due
		}
	}
	if w.CA == nil {
		return nil
	}
	var behind []string
	for _, m := range w.Members {
		if w.Taken[m.Name].CA < w.CA.Step {
			behind = append(behind, m.Name)
		}
	}
	slices.Sort(behind)
	since := w.CA.At.Local().Format(time.DateTime)
	switch {
	case len(behind) > 0:
		return []string{fmt.Sprintf("the CA is being replaced since %s, and %s has not followed yet: it does so by itself when it can (pgha rotate ca%s waits for it)", since, strings.Join(behind, " and "), CAFlag(w.CA.Phase))}
	case w.CA.Phase != cluster.CADone:
		return []string{fmt.Sprintf("the CA is being replaced (%s since %s): %s", CAText(w.CA), since, CANext(w.CA.Phase))}
	}
	return nil
}

// addressGone says what to do on a host that has no longer the address under which
// the cluster knows it; "" if it has. others says that other members answer: without them a
// node that joins again may end the cluster.
func addressGone(own netip.Addr, have []net.Addr, others bool) string {
	var now []string
	for _, a := range have {
		p, err := netip.ParsePrefix(a.String())
		if err != nil {
			continue
		}
		if p.Addr().Unmap() == own.Unmap() {
			return ""
		}
		if !p.Addr().IsLoopback() && !p.Addr().IsLinkLocalUnicast() {
			now = append(now, p.Addr().String())
		}
	}
	other := "; if all hosts have new ones: pgha help all-hosts-have-new-addresses"
	if others {
		other = ", or pgha reset and join again"
	}
	return "this host has no longer the address " + own.String() + ", by which the cluster knows it (it has " + strings.Join(now, ", ") +
		"): give it that back" + other
}

// confinement sums up how what runs on a node is confined.
func confinement(r api.Report) map[string]confine.Level {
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

// maintenanceToDo says for each node in maintenance what to do about it.
func maintenanceToDo(members []cluster.Member, now time.Time) []string {
	var out []string
	for _, m := range members {
		if m.Maintenance != nil {
			out = append(out, fmt.Sprintf("%s is in maintenance since %s (%s%s): pgha maintenance leave %s",
				m.Name, api.Age(now.Sub(m.Maintenance.Since)), m.Maintenance.By, api.Because(m.Maintenance.Reason), m.Name))
		}
	}
	return out
}

// silentDatabases names those of which nobody knows whether a host has what they need. It
// may stay so with one that is very large, and is no fault of the cluster's.
func silentDatabases(members []api.MemberStatus) []string {
	var out []string
	for _, m := range members {
		if n := len(m.Silent); n > 0 {
			more := ""
			if n > 1 {
				more = fmt.Sprintf(" and %d more", n-1)
			}
			out = append(out, fmt.Sprintf("%s: database %s%s: whether this host has what it needs is not known, as looks at it fail: pgha logs postgres", m.Name, m.Silent[0], more))
		}
	}
	return out
}

// waitingRestarts says what to do about restarts that are pending. It is no fault
// of the cluster's: everything goes on as it is until it suits.
func waitingRestarts(members []api.MemberStatus) []string {
	var programs, settings []string
	out := newerInstalled(members)
	for _, m := range members {
		var parts []string
		for _, p := range m.RestartPending {
			parts = append(parts, p.Part)
		}
		if len(parts) > 0 {
			programs = append(programs, fmt.Sprintf("%s (%s)", m.Name, strings.Join(parts, ", ")))
		}
		if m.SettingsPending {
			settings = append(settings, m.Name)
		}
	}
	if len(programs) > 0 {
		out = append(out, "new versions are installed on "+strings.Join(programs, " and ")+", and the old ones run: pgha upgrade postgres")
	}
	if len(settings) > 0 {
		out = append(out, "changed settings wait for a restart of PostgreSQL on "+strings.Join(settings, " and ")+": pgha restart --rolling --pending")
	}
	return out
}
