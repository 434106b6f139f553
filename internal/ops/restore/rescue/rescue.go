package rescue

import (
	"cmp"
	"slices"

	"pgha/api"
	"pgha/internal/gate"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

// Outage describes a cluster that has a quorum and no primary.
type Outage struct {
	Self        string // runs the command
	LastPrimary string // "" if unknown
	Nodes       []DataNode
}

// DataNode is what a data node reports during an [Outage].
type DataNode struct {
	Name string
	// InService is false for a node that does not answer, is fenced or has no etcd.
	InService bool
	// Passive is set if the node's site or its maintenance keeps it from becoming the primary.
	Passive     bool
	Data        api.DataDirState
	CannotStart bool // PostgreSQL fails to start
	Repository  api.Repository
	// WAL is the position of a server that runs, and WALGrows is set while it still receives or replays more.
	WAL      gate.Position
	WALGrows bool
}

// IsAbsent reports whether the node can take no part in a rescue.
func (d DataNode) IsAbsent() bool { return !d.InService || d.Data == api.DataDirUnmounted }

// MayHaveUsableData reports whether the node could serve from its own data. It is also true for a node of version 0.5.0, which does
// not describe its data.
func (d DataNode) MayHaveUsableData() bool {
	isUnknown := d.Data == ""
	canStart := d.Data == api.DataDirPresent && !d.CannotStart
	return !d.IsAbsent() && (isUnknown || canStart)
}

// dataEnd returns the end of the node's WAL, or zero if that is unknown or still moves.
func (d DataNode) dataEnd() gate.Position {
	if d.Data == "" || d.Repository.OwnWAL.LSN == 0 || d.WALGrows {
		return gate.Position{}
	}
	return api.NewestPosition(d.Repository.OwnWAL, d.WAL)
}

// Rescue assigns the data nodes their parts in a rescue.
type Rescue struct {
	Node string `json:"node"` // restores the data
	// Absent are the nodes that take no part.
	Absent []string `json:"absent,omitempty"`
	// MayBeNewer are the nodes whose data may have commits that the restore lacks.
	MayBeNewer []string `json:"may_be_newer,omitempty"`
	// Reach is how far the repository of Node and its remaining WAL get.
	Reach gate.Position `json:"reach,omitzero"`
	// MustReach is the end of the newest usable data, or zero if there is none. It is valid while etcd still has the same Traces.
	MustReach gate.Position `json:"must_reach,omitzero"`
	Traces    PrimaryTraces `json:"traces,omitzero"`

	// NewerCopies describes data with commits that the restore would lose. Only the plan and its guard need it, so it is not stored.
	NewerCopies string `json:"-"`
}

// PrimaryTraces are the values in etcd of which at least one changes when a primary serves.
type PrimaryTraces struct {
	Epoch  uint64 `json:"epoch"`
	Acked  uint64 `json:"acked"`
	Optime uint64 `json:"optime"`
}

// TracesOf takes the traces from the cluster's present state.
func TracesOf(l node.Leadership) PrimaryTraces {
	return PrimaryTraces{Epoch: l.Record.Epoch, Acked: l.Record.Acked.LSN, Optime: l.View.Status.Optime}
}

// Decide holds the preconditions of pgha restore --to latest without a primary, and chooses the node whose repository and
// remaining WAL get furthest. That node then reads both itself, because its report may be outdated.
func Decide(o Outage) (Rescue, error) {
	var out Rescue
	var able []DataNode
	for _, d := range o.Nodes {
		switch {
		case d.Name == o.Self && d.Data == api.DataDirUnmounted:
			return Rescue{}, cluster.Errorf(cluster.CodeConflict,
				"the data disk of %s is not mounted, and its data may be intact: mount it", d.Name)
		case d.IsAbsent():
			out.Absent = append(out.Absent, d.Name)
		case d.Data != "" && d.Repository.State == "":
			return Rescue{}, cluster.Errorf(cluster.CodeUnavailable,
				"there is no primary now, and the backups and the WAL of %s could not be checked yet: repeat the command", d.Name)
		case !d.Passive:
			able = append(able, d)
		}
	}
	if len(able) == 0 {
		return Rescue{}, cluster.Errorf(cluster.CodeConflict,
			"no data node can become the primary: each is out of service, in maintenance or in a remote site")
	}
	preferred := []string{o.Self, o.LastPrimary} // the last primary may still have WAL to archive
	best := slices.MaxFunc(able, func(a, b DataNode) int {
		byReach := api.ComparePositions(a.Repository.Reach(), b.Repository.Reach())
		return cmp.Or(byReach, slices.Index(preferred, a.Name)-slices.Index(preferred, b.Name))
	})
	out.Node, out.Reach = best.Name, best.Repository.Reach()
	for _, d := range o.Nodes {
		isCovered := !d.IsAbsent() && best.Repository.Covers(d.dataEnd())
		switch {
		case d.MayHaveUsableData() && !isCovered:
			return Rescue{}, refuseUsableData(d)
		case d.MayHaveUsableData():
			out.MustReach = api.NewestPosition(out.MustReach, d.dataEnd())
		case d.Data != api.DataDirMissing && !isCovered:
			out.MayBeNewer = append(out.MayBeNewer, d.Name)
		}
	}
	return out, nil
}

func refuseUsableData(d DataNode) error {
	finding := "has WAL that the repository lacks"
	if d.dataEnd().LSN == 0 {
		finding = "may have commits that the repository lacks, because the two could not be compared"
	}
	return cluster.Errorf(cluster.CodeConflict, "there is no primary now, and the data on %s %s: to discard that, give --to a time",
		d.Name, finding)
}
