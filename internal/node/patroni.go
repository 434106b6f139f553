package node

import (
	"pgha/internal/model/cluster"
	"pgha/internal/pg/patroni"
)

// FormerSlots are the names of the replication slots that former members had; lost are
// those that a recovery of the quorum left behind.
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
