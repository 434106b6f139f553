package gate

import (
	"slices"
	"time"
)

// planDiskRollback cuts the power of all hosts, replaces one node's data with an older snapshot,
// and starts the hosts in a random order.
func (w *world) planDiskRollback() {
	w.etcd.synchronous = true
	f := &fault{}
	w.faults = append(w.faults, f)
	w.at(w.between(10*time.Second, horizon), func() {
		e := w.etcd
		// The cluster can survive the rollback only if two nodes have the commits.
		if f.done || e.rec == nil || e.rec.Acked.LSN < 2 || len(e.sync.Standbys) == 0 {
			return
		}
		name := []string{e.sync.Leader, e.sync.Standbys[0]}[w.rng.IntN(2)]
		h := w.data[slices.IndexFunc(w.data, func(h *host) bool { return h.name == name })]
		for _, o := range w.hosts {
			w.inject(&fault{kind: powerOff, host: o.id, duration: w.between(0, 20*time.Second)}, nil)
			o.pg.primary = false // after a boot, Patroni starts PostgreSQL in recovery
		}
		h.pg.lsn = 1 + w.rng.Uint64N(e.rec.Acked.LSN-1)
		w.logf(h, "FAULT: the data disk is rolled back to %d", h.pg.lsn)
	})
}

// checkWAL simulates the check that pgha's launcher adds to Patroni.
func (p *patroni) checkWAL() WALCheck {
	if d := &p.h.pgha; d.running() {
		return d.m.CheckWAL(p.h.clock())
	}
	return WALCheck{Refusal: "pgha does not answer"}
}
