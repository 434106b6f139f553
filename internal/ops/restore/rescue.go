package restore

import (
	"cmp"
	"slices"

	"pgha/api"
	"pgha/internal/model/cluster"
)

// A rescue is an in-place restore of a cluster without usable data. It cannot first archive the last commits, and it does not wait
// for data nodes that may be lost for good.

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
}

func (d DataNode) isAbsent() bool { return !d.InService || d.Data == api.DataDirUnmounted }

// mayHaveUsableData is also true for a node of version 0.5.0, which does not describe its data.
func (d DataNode) mayHaveUsableData() bool {
	return !d.isAbsent() && (d.Data == "" || d.Data == api.DataDirPresent && !d.CannotStart)
}

// Rescue assigns the data nodes their parts in a rescue.
type Rescue struct {
	Node string `json:"node"` // restores the data
	// Absent are the nodes that take no part.
	Absent []string `json:"absent,omitempty"`
	// MayBeNewer are the nodes whose data may have commits that the repository lacks.
	MayBeNewer []string `json:"may_be_newer,omitempty"`
}

// DecideRescue holds the preconditions of pgha restore --to latest without a primary, and chooses the node with the newest
// repository. That node then reads the repository itself, because its report may be outdated.
func DecideRescue(o Outage) (Rescue, error) {
	var out Rescue
	var able []DataNode
	for _, d := range o.Nodes {
		switch {
		case d.Name == o.Self && d.Data == api.DataDirUnmounted:
			return Rescue{}, cluster.Errorf(cluster.CodeConflict,
				"the data disk of %s is not mounted, and its data may be intact: mount it", d.Name)
		case d.mayHaveUsableData():
			return Rescue{}, cluster.Errorf(cluster.CodeConflict,
				"there is no primary now, and the data on %s may have commits that the repository lacks: to discard them, give --to a time", d.Name)
		case d.isAbsent():
			out.Absent = append(out.Absent, d.Name)
		case !d.Passive:
			able = append(able, d)
		}
		if d.Data != api.DataDirMissing {
			out.MayBeNewer = append(out.MayBeNewer, d.Name)
		}
	}
	if len(able) == 0 {
		return Rescue{}, cluster.Errorf(cluster.CodeConflict,
			"no data node can become the primary: each is out of service, in maintenance or in a remote site")
	}
	preferred := []string{o.Self, o.LastPrimary} // the last primary may still have WAL to archive
	best := slices.MaxFunc(able, func(a, b DataNode) int {
		return cmp.Or(a.Repository.Compare(b.Repository), slices.Index(preferred, a.Name)-slices.Index(preferred, b.Name))
	})
	out.Node = best.Name
	return out, nil
}

// isRescue reports whether a new restore is a rescue. A restore to a time is none while the last primary can run it with all nodes.
func (req request) isRescue() bool {
	if _, err := DecideRescue(req.outage); err != nil || req.undo || req.leader != "" {
		return false
	}
	ownerHasData := slices.ContainsFunc(req.outage.Nodes,
		func(d DataNode) bool { return d.Name == req.gateOwner && d.Data == api.DataDirPresent })
	return req.to == target{} || !ownerHasData || slices.ContainsFunc(req.outage.Nodes, DataNode.isAbsent)
}

// needs reports whether the operation works on a data node.
func (op operation) needs(name string) bool {
	return op.Rescue == nil || !slices.Contains(op.Rescue.Absent, name)
}

// setTarget sets the operator's target. For a rescue, the latest state is whatever the archive reaches.
func (op *operation) setTarget(t target) {
	t.archiveEnd = op.Rescue != nil && t == target{}
	op.To, op.Target = t.String(), t.wire()
}
