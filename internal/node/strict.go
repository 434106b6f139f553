package node

import "github.com/jackc/pgx/v5"

// DisableStrictHint is the remedy shown when strict mode blocks writes.
const DisableStrictHint = "to accept commits on one node alone: pgha config set strict=off"

// WritesWait reports whether strict mode makes all commits wait because no replica is synchronous.
func (w World) WritesWait() bool { return w.Settings.Strict && len(w.View.Sync.Standbys) == 0 }

// commitLocallyIfWritesWait exempts pgha's own maintenance from strict mode. Restores and upgrades write to the
// database before they bring the replica back, and would otherwise wait for ever.
func (n *Node) commitLocallyIfWritesWait(c *pgx.ConnConfig) {
	if n.World().WritesWait() {
		c.RuntimeParams["synchronous_commit"] = "local"
	}
}
