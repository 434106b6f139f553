package rolling

import (
	"errors"
	"slices"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops/switchover"
	"pgha/internal/pg/datacheck"
)

// errNoIntactCopy means that only a backup can repair the data.
var errNoIntactCopy = errors.New("no node with intact data can take over")

// decideRepair plans the repair of the known damage. Indexes are rebuilt only from intact tables, and nodes are copied only from an
// intact primary. unverified lists the nodes that a verification has just left out.
func decideRepair(o switchover.Observation, unverified []string) (r api.Repair, err error) {
	primary, exists := o.Member(o.Leader)
	if !exists {
		return r, cluster.Errorf(cluster.CodeConflict, "there is no primary, and a repair needs one: see pgha status")
	}
	if primary.Data.NeedsCopy() {
		r.Switchover, err = chooseIntactReplica(o, unverified)
		if err != nil {
			return api.Repair{}, err
		}
		o.Leader = r.Switchover
	}
	for _, m := range o.Members {
		maps, others := splitMaps(m.Data.Damage)
		switch {
		case !m.Data.IsDamaged():
		case m.Data.NeedsCopy(), r.Switchover != "" && r.Switchover != m.Name && len(others) > 0, m.Name != o.Leader && !m.Streaming:
			if err := decideReinit(o, m.Name); err != nil {
				return api.Repair{}, err
			}
			r.Copy = append(r.Copy, m.Name)
		default:
			r.Reindex = addIndexes(r.Reindex, others)
			r.Maps = append(r.Maps, maps...)
		}
	}
	return r, nil
}

func splitMaps(damage []datacheck.Finding) (maps, others []datacheck.Finding) {
	for _, f := range damage {
		if f.IsInMap() {
			maps = append(maps, f)
		} else {
			others = append(others, f)
		}
	}
	return maps, others
}

// decideUnblocked refuses a repair that could wait for ever. REINDEX waits for the clients' commits, these wait for a replica, and
// the replica may wait for the repair.
func decideUnblocked(r api.Repair, writesWait bool) error {
	if len(r.Reindex) == 0 || !writesWait {
		return nil
	}
	return cluster.Errorf(cluster.CodeConflict, "no index can be rebuilt while strict mode makes commits wait: "+
		"repeat the command when pgha status shows a synchronous replica, or first, %s", node.DisableStrictHint)
}

// chooseIntactReplica returns the replica that takes over from a damaged primary, once any damaged indexes of it are rebuilt.
func chooseIntactReplica(o switchover.Observation, unverified []string) (string, error) {
	refusal := errNoIntactCopy
	primary, _ := o.Member(o.Leader)
	o.Members = slices.Clone(o.Members)
	for i, m := range o.Members {
		if m.Name == o.Leader || !m.Streaming || !canRebuild(primary.Data, m.Data) || slices.Contains(unverified, m.Name) {
			continue
		}
		o.Members[i].Data = api.DataState{}
		_, refusal = switchover.Decide(o, m.Name)
		if refusal == nil || o.NeedsAppointment(m.Name) {
			return m.Name, nil
		}
	}
	return "", refusal
}

// canRebuild reports whether all damage of a replica is in maps, or in indexes whose tables are certainly intact on the primary.
func canRebuild(primary, replica api.DataState) bool {
	_, indexes := splitMaps(replica.Damage)
	_, onPrimary := splitMaps(primary.Damage)
	for _, index := range indexes {
		mayAffect := func(f datacheck.Finding) bool {
			isOrdinary := f.Kind == datacheck.KindTable || f.Kind == datacheck.KindIndex
			return !isOrdinary || f.Database == index.Database && f.Name == index.Table
		}
		if index.Table == "" || !primary.IsFullyNamed() || slices.ContainsFunc(onPrimary, mayAffect) {
			return false
		}
	}
	return !replica.NeedsCopy()
}

// addIndexes lists each index once, however many of its files are damaged on however many nodes.
func addIndexes(indexes, damage []datacheck.Finding) []datacheck.Finding {
	for _, f := range damage {
		if !slices.ContainsFunc(indexes, func(listed datacheck.Finding) bool { return listed.Subject() == f.Subject() }) {
			indexes = append(indexes, f)
		}
	}
	return indexes
}

// decideCovered reports whether the plan that the operator has seen covers the needed repair. A rebuild harms nothing.
func decideCovered(confirmed, needed api.Repair) bool {
	copiesMore := slices.ContainsFunc(needed.Copy, func(name string) bool { return !slices.Contains(confirmed.Copy, name) })
	return !copiesMore && (needed.Switchover == "" || needed.Switchover == confirmed.Switchover)
}
