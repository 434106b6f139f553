package drill

import (
	"pgha/api"
	"pgha/internal/node"
	"pgha/internal/ops"
)

// Feature declares the drill. A witness is refused by decideStart, which names the right node.
func Feature(n *node.Node) ops.Feature {
	return ops.Feature{
		Operations: []ops.Spec{ops.Implement(api.OpDrill, ops.Lock|ops.ReplicaOutage, plan, run)},
		Tasks:      func() { registerTasks(n) },
		Keys:       []string{keyPassed},
		Load:       loadPassed,
	}
}
