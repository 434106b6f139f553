package node

import (
	"pgha/internal/model/cluster"
	"pgha/internal/pg/patroni"
)

// FormerSlots returns the replication slot names of former members. lost lists the members that a quorum recovery dropped.
func (w World) FormerSlots(lost []cluster.Member) map[string]bool {
	former := map[string]bool{}
	for _, f := range w.Former {
		former[patroni.SlotName(f.Name)] = true
	}
	for _, m := range lost {
		former[patroni.SlotName(m.Name)] = true
	}
	for _, m := range w.Members {
		delete(former, patroni.SlotName(m.Name))
	}
	return former
}
