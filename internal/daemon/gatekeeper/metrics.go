package gatekeeper

import (
	"context"
	"errors"
	"fmt"

	"pgha/internal/host/metrics"
)

// CollectMetrics adds the gate's metrics to a.
func (k *Keeper) CollectMetrics(ctx context.Context, a *metrics.Recorder) error {
	s := k.Status()
	a.SetBool("pgha_gate_owner", s.Self)
	a.Set("pgha_gate_promise_seconds", s.Promise.Seconds())
	a.Set("pgha_gate_fencings_total", float64(s.Fenced))
	state, err := k.Kernel.Read(ctx)
	if err != nil {
		return fmt.Errorf("read the fencing gate: %w", err)
	}
	if !state.Installed {
		return errors.New("the fencing gate's nftables rules are missing: this node cannot be fenced")
	}
	a.SetBool("pgha_gate_open", state.Open)
	a.Set("pgha_gate_remaining_seconds", state.Remaining.Seconds())
	a.Set("pgha_gate_dropped_packets_total", float64(state.Dropped.Packets))
	return nil
}
