package embedded

import (
	"cmp"
	"context"

	"go.etcd.io/etcd/api/v3/version"
	"go.etcd.io/etcd/server/v3/etcdserver/api/membership"
)

// Member is one member of the etcd cluster.
type Member struct {
	ID        uint64
	Name      string // "" until Started
	PeerURL   string
	ClientURL string // "" on a witness, and until Started
	Learner   bool
	Started   bool // has published its attributes through the leader
}

// label returns the member's display name.
func (m Member) label() string {
	return cmp.Or(m.Name, m.PeerURL)
}

// Status is this member's own view, which can lag behind the leader's.
type Status struct {
	MemberID, LeaderID, ClusterID uint64 // LeaderID 0: none known
	Learner                       bool
	Term, Applied, Committed      uint64
	DBSize, DBInUse               int64 // bytes on disk, bytes in use
	Members                       []Member
	Alarms                        []string // "NOSPACE" (quota reached), "CORRUPT"
	HasLeader, IsLeader           bool
	Refused                       uint64 // unauthorized connections and requests since startup
	Version                       string // of this server
	ClusterVersion                string // "" until decided
}

type dbSizes struct{ size, inUse int64 }

// Status returns the member's in-memory state. It needs no quorum and does not block, even during defragmentation, except briefly
// while a snapshot is applied. It fails with Err or ErrStopped if the member has stopped.
func (s *Server) Status(ctx context.Context) (Status, error) {
	if err := s.checkRunning(); err != nil {
		return Status{}, err
	}
	if err := ctx.Err(); err != nil {
		return Status{}, err
	}
	es := s.es
	sizes := s.sizes()
	st := Status{
		MemberID: uint64(es.MemberID()), LeaderID: uint64(es.Leader()), ClusterID: uint64(es.Cluster().ID()),
		Term: es.Term(), Applied: es.AppliedIndex(), Committed: es.CommittedIndex(),
		DBSize: sizes.size, DBInUse: sizes.inUse,
		Members: s.members(), Version: version.Version, Refused: s.listeners.refused.total.Load(),
	}
	st.HasLeader, st.IsLeader = st.LeaderID != 0, st.LeaderID == st.MemberID
	for _, m := range st.Members {
		if m.ID == st.MemberID {
			st.Learner = m.Learner
		}
	}
	if v := es.ClusterVersion(); v != nil {
		st.ClusterVersion = v.String()
	}
	for _, a := range es.Alarms() {
		st.Alarms = append(st.Alarms, a.GetAlarm().String())
	}
	return st, nil
}

// sizes returns the database sizes, from a cache while defragmentation locks the database.
func (s *Server) sizes() dbSizes {
	if last := s.lastSizes.Load(); s.defragRunning.Load() && last != nil {
		return *last
	}
	be := s.es.Backend()
	sizes := dbSizes{size: be.Size(), inUse: be.SizeInUse()}
	s.lastSizes.Store(&sizes)
	return sizes
}

func (s *Server) members() []Member {
	var out []Member
	for _, m := range s.es.Cluster().Members() {
		out = append(out, fromEtcd(m))
	}
	return out
}

func fromEtcd(m *membership.Member) Member {
	return newMember(uint64(m.ID), m.Name, m.PeerURLs, m.ClientURLs, m.IsLearner)
}

func newMember(id uint64, name string, peerURLs, clientURLs []string, learner bool) Member {
	m := Member{ID: id, Name: name, Learner: learner, Started: name != ""}
	if len(peerURLs) > 0 {
		m.PeerURL = peerURLs[0]
	}
	if len(clientURLs) > 0 {
		m.ClientURL = clientURLs[0]
	}
	return m
}
