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
	if err != nil || !holds.Complete || mark.LSN == 0 || pgdata.WALReaches(r.n.Config.Postgres.DataDir, mark.Timeline, mark.LSN) {
		return holds
	}
	return node.CommitCoverage{Text: fmt.Sprintf("this node lacks acknowledged commits: its WAL ends before %s", mark)}
}
