package advice

import (
	"fmt"
	"slices"
	"strings"

	"pgha/api"
	"pgha/internal/gate"
)

// dataEnd returns the end of the node's WAL by its server or by its files, whichever is newer.
func dataEnd(m api.MemberStatus) gate.Position {
	return api.NewestPosition(walEnd(m), m.Repository.OwnWAL)
}

// newestCopy returns the end of the newest WAL that the node has in its data directory or its repository.
func newestCopy(m api.MemberStatus) gate.Position {
	return api.NewestPosition(dataEnd(m), m.Repository.Reach())
}

// DescribeNewerCopies names the copies that get further than the WAL of the named node, which ends at end. It includes
// what was seen on a node before it fell silent. It returns "" if there are none, or if end is unknown.
func DescribeNewerCopies(members []api.MemberStatus, name string, end gate.Position) string {
	if end.LSN == 0 {
		return ""
	}
	var found []string
	for _, m := range members {
		r, format := m.Repository, "WAL that %s lacks is in %s"
		if !m.Reachable {
			r, format = m.SeenRepository, "WAL that %s lacks was in %s, when that node last answered"
		}
		var places []string
		if api.ComparePositions(r.End(), end) > 0 {
			places = append(places, "the backup repository of "+m.Name+api.Paren("until "+api.TargetTime(r.Until)))
		}
		if api.ComparePositions(r.OwnWAL, end) > 0 && m.Name != name {
			places = append(places, "the data directory of "+m.Name)
		}
		if len(places) > 0 {
			found = append(found, fmt.Sprintf(format, name, api.AndList(places)))
		}
	}
	return strings.Join(found, "; ")
}

// awaitReport is for a node that answers, and has yet to start or to say what it holds. If that never ends, as on a disk that hangs,
// the operator may turn it into a silent node, unless that would hide the newest copy.
func awaitReport(f Facts, m api.MemberStatus, unknown string) api.NextSteps {
	own := m.Repository
	isKnown := own.OwnWAL.LSN != 0
	hasAsMuch := func(other api.MemberStatus) bool {
		usable := other.Repository.Reach()
		if hasData(other) {
			usable = newestCopy(other)
		}
		return other.Name != m.Name && !other.Remote && usable.Reaches(newestCopy(m))
	}
	step := api.NextStep{Action: api.StepRepairHost, Node: m.Name, Text: "if that lasts, run pgha doctor on " + m.Name}
	if len(Causes(f).On(m.Name)) > 0 { // it replaces the wait
		step.Text = "if that does not help, run pgha doctor on " + m.Name
	}
	switch {
	case isKnown && slices.ContainsFunc(f.Members, hasAsMuch):
		step.Text += "; if that node cannot be repaired, run systemctl stop pgha there, and ask another one, which has all its commits"
	case f.Quorum == QuorumPresent && m.DataDir.State == api.DataDirPresent && own.Covers(own.OwnWAL):
		step.Text += ", and keep that host running, because it has the newest commits; if PostgreSQL cannot be repaired, " +
			"restore them from its backups and its WAL: pgha restore --to latest"
	default:
		step.Text += ", and keep that host running, because it may have the newest commits; only if its disks are lost for good, " +
			"run systemctl stop pgha there, and ask another node"
	}
	return append(wait("wait: "+unknown), step)
}
