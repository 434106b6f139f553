package health

import (
	"slices"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/pg/patroni"
	"pgha/supervisor/confine"
)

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
			s.State = k.State
			s.Timeline = k.Timeline
			s.LSN = k.XLogLocation
			s.NoFailover = k.NoFailover()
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
	s.Reachable = true
	s.Version = r.Version
	s.Waiting = r.Waiting
	s.Problems = r.Problems
	s.Upgrade = r.Upgrade
	s.Children = r.Children
	s.Certificates = r.Certs
	s.EtcdDiffers = r.Etcd.Differs
	s.EtcdUnsure = r.Etcd.Unsure
	s.EtcdAway = etcdOutageReason(r, etcd.HasLeader)
	s.HostEvent = r.HostEvent
	s.OutOfService = r.OutOfService
	s.DataDir, s.Repository, s.Recovery = r.DataDir, r.Repository, r.Recovery
	if m.Role == cluster.RoleData {
		s.Postgres, s.State, s.StartFailure = r.Postgres.Role, r.Postgres.State, r.Postgres.Failure
		s.StartCommand = r.Postgres.FailureCommand
		s.Astray, s.SystemID, s.Replays = r.Postgres.Astray, r.Postgres.SystemID, r.Postgres.Replays(m.Name)
		s.NotStreaming, s.Unseen, s.Silent = r.Postgres.NotStreaming, r.Unseen, r.Silent
		s.Ahead = slices.Contains(reports[leader].ReplicasAhead, m.Name)
		s.Work, s.StreamError = r.Postgres.Work, r.Postgres.StreamError
		s.Usage, s.Claims = r.Postgres.Usage, r.Claims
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
	s.CertExpires = firstExpiry(r)
	return s
}

// firstExpiry returns when the first of a node's certificates expires, or zero if it has reported none.
func firstExpiry(r api.Report) (first time.Time) {
	for _, c := range r.Certs {
		if first.IsZero() || c.NotAfter.Before(first) {
			first = c.NotAfter
		}
	}
	return first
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
	case r.OutOfService != "":
		return api.EtcdStopped
	case e.HasLeader, e.State == "": // healthy, or not reported
		return ""
	case e.MemberID == 0 && e.State != node.EtcdRunning: // if node.EtcdRunning, it is only restarting
		return api.EtcdStopped
	case localHasLeader && (e.State != node.EtcdRunning || !e.LedAt.IsZero() && r.At.Sub(e.LedAt) > electionGracePeriod):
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
