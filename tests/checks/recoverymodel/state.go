// Package recoverymodel enumerates the states of a broken cluster, and follows the real status from each of them.
//
// The model knows the truth about every copy, and gives status only the reports that the members would send. The packages of the
// advised commands check their own preconditions against [Advised]. tests/suites/recovery compares the model's premises with real clusters.
package recoverymodel

import (
	"fmt"
	"slices"
)

// Positions in the WAL. Each is a prefix of the next.
const (
	noData = iota
	atSnapshot
	atLaggingReplica
	atArchive
	atLastCommit
)

type power int

const (
	on power = iota
	off
	lost    // or reset, and still a member
	dropped // no member any more
)

// Member is the truth about one host.
type Member struct {
	Name      string
	IsWitness bool
	power     power

	data, repository int    // where the WAL of the database and of the local repository ends
	remainingWAL     int    // where the WAL of a database that cannot start ends
	lacks            string // the part that a broken database has lost
	hasRemains       bool
	looksWhole       bool // the remains pass for a database, until PostgreSQL starts
	isUnmounted      bool
	lacksEtcd        bool
	isReverted       bool
	isFenced         bool
}

func (m Member) votes() bool { return m.power == on && !m.lacksEtcd && !m.isFenced }

func (m Member) cannotStart() bool { return m.hasRemains && m.looksWhole }

func (m Member) hasData() bool { return m.data != noData && !m.isUnmounted }

func (m *Member) breakData() { m.data, m.hasRemains = noData, true }

func (m *Member) moveRemainsAside() {
	m.hasRemains, m.remainingWAL, m.lacks = false, noData, ""
}

// Backups names where the repository is.
type Backups string

// The values of [Backups].
const (
	Local              Backups = "local"
	OffSite            Backups = "off-site"
	Unreachable        Backups = "unreachable"
	UnreachableForGood Backups = "unreachable for good"
	Absent             Backups = "absent"
)

// State is the truth about a cluster in which nothing more happens by itself.
type State struct {
	Members [3]Member
	Backups Backups
	Strict  bool
	// Primary serves, Last has served last, and Standby was its synchronous replica.
	Primary, Last, Standby string

	watermark int
	// isUnnoticed means that reverted members have formed a quorum, and no member knows better.
	isUnnoticed bool
}

type fault struct {
	name       string
	isDataOnly bool
	apply      func(*Member)
}

var faults = []fault{
	{"intact", false, func(*Member) {}},
	{"off", false, func(m *Member) { m.power = off }},
	{"lost", false, func(m *Member) { m.power = lost }},
	{"without etcd", false, func(m *Member) { m.lacksEtcd = true }},
	{"reverted", false, func(m *Member) {
		m.isReverted, m.data, m.repository = true, min(m.data, atSnapshot), min(m.repository, atSnapshot)
	}},
	{"without data", true, func(m *Member) { m.data = noData }},
	{"without base", true, func(m *Member) {
		m.remainingWAL, m.lacks = m.data, "base"
		m.breakData()
	}},
	{"with an empty pg_wal", true, func(m *Member) {
		m.lacks = "pg_wal"
		m.breakData()
	}},
	{"unable to start", true, func(m *Member) {
		m.remainingWAL, m.looksWhole = m.data, true
		m.breakData()
	}},
	{"with a new disk", true, func(m *Member) { m.data, m.repository = noData, noData }},
	{"unmounted", true, func(m *Member) { m.isUnmounted = true }},
}

// Starts returns every combination of faults, backups and replication, by its description.
func Starts() map[string]State {
	starts := map[string]State{}
	for _, backups := range []Backups{Local, OffSite, Unreachable, UnreachableForGood, Absent} {
		for _, mode := range []string{"synchronous", "strict", "lagging"} {
			addFaults(starts, fmt.Sprintf("backups %s, %s", backups, mode), healthyState(backups, mode), 0)
		}
	}
	return starts
}

func healthyState(backups Backups, mode string) State {
	s := State{Backups: backups, Strict: mode == "strict", Last: "n1", Standby: "n2", watermark: atLastCommit, Members: [3]Member{
		{Name: "n1", data: atLastCommit}, {Name: "n2", data: atLastCommit}, {Name: "w", IsWitness: true},
	}}
	if mode == "lagging" {
		s.Standby, s.Members[1].data = "", atLaggingReplica
	}
	for i, m := range s.Members {
		if backups == Local {
			s.Members[i].repository = min(m.data, atArchive)
		}
	}
	return s
}

func addFaults(starts map[string]State, name string, s State, member int) {
	if member == len(s.Members) {
		starts[name] = s.settle()
		return
	}
	for _, f := range faults {
		if f.isDataOnly && s.Members[member].IsWitness {
			continue
		}
		broken := s
		f.apply(&broken.Members[member])
		addFaults(starts, fmt.Sprintf("%s, %s %s", name, s.Members[member].Name, f.name), broken, member+1)
	}
}

func (s *State) member(name string) *Member {
	return &s.Members[slices.IndexFunc(s.Members[:], func(m Member) bool { return m.Name == name })]
}

func (s State) count(match func(Member) bool) (n int) {
	for _, m := range s.Members {
		if m.power != dropped && match(m) {
			n++
		}
	}
	return n
}

func (s State) size() int { return s.count(func(Member) bool { return true }) }

// HasQuorum reports whether a majority votes.
func (s State) HasQuorum() bool { return s.count(Member.votes) > s.size()/2 }

// archiveEnd returns how far m can restore now.
func (s State) archiveEnd(m Member) int {
	if s.Backups == OffSite {
		return atArchive
	}
	return m.repository
}

// restoreEnd returns how far a restore on m gets now, with its remaining WAL.
func (s State) restoreEnd(m Member) int {
	if s.archiveEnd(m) == noData {
		return noData
	}
	return max(s.archiveEnd(m), m.remainingWAL)
}

// newestSurviving returns the end of the longest WAL that an operator can bring within reach.
func (s State) newestSurviving() (end int) {
	if s.Backups == OffSite || s.Backups == Unreachable {
		end = atArchive
	}
	for _, m := range s.Members {
		if m.power == on || m.power == off {
			end = max(end, m.data, m.repository)
			if s.Backups != Absent && s.Backups != UnreachableForGood { // WAL is useless without a backup
				end = max(end, m.remainingWAL)
			}
		}
	}
	return end
}

// settle does what pgha does without an operator: it fences reverted members, promotes a complete copy, and copies the primary.
func (s State) settle() State {
	isRevealed := s.count(func(m Member) bool { return m.power == on && !m.isReverted }) > 0
	for i, m := range s.Members {
		s.Members[i].isFenced = m.isFenced || m.isReverted && m.power == on && isRevealed
	}
	s.Primary = ""
	for _, m := range s.Members {
		isComplete := (m.Name == s.Last || m.Name == s.Standby) && (m.data >= s.watermark || m.isReverted)
		if s.Primary == "" && s.HasQuorum() && m.votes() && m.hasData() && isComplete {
			s.Primary, s.isUnnoticed = m.Name, m.isReverted
		}
	}
	if s.Primary == "" || s.isUnnoticed {
		return s
	}
	s.Last, s.Standby, s.watermark = s.Primary, "", s.member(s.Primary).data
	for i, m := range s.Members {
		if m.Name != s.Primary && m.votes() && !m.IsWitness && !m.isUnmounted && !m.hasRemains {
			s.Members[i].data, s.Standby = s.watermark, m.Name
		}
	}
	return s
}
