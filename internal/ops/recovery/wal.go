package recovery

import (
	"fmt"

	"pgha/internal/base/pgdata"
	"pgha/internal/gate"
	"pgha/internal/node"
)

// checkWatermark corrects holds if this node's WAL ends before the acknowledged position, as after a rollback of its data disk.
func (r *Recovery) checkWatermark(holds node.CommitCoverage, keys map[string][]byte) node.CommitCoverage {
	record, err := gate.ParseRecord(keys[r.n.GateKey()])
	mark := record.Acked.Position
	dataDir := r.n.Config.Postgres.DataDir
	hasMark := err == nil && mark.LSN != 0
	if !holds.Complete || !hasMark || pgdata.WALReaches(dataDir, uint32(mark.Timeline), mark.LSN) {
		return holds
	}
	return node.CommitCoverage{Text: fmt.Sprintf("this node lacks acknowledged commits: its WAL ends before %s", mark)}
}
