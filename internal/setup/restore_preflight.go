package setup

import (
	"context"
	"net/netip"
	"slices"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/ops/recovery"
	"pgha/internal/pg/patroni"
)

// checkRestorable refuses a restore that would fail later, or that would cause a split brain with the original cluster.
func (r *restoreRun) checkRestorable(ctx context.Context, cfg config.File) error {
	if err := patroni.CheckPostgresVersion(r.target.Major); err != nil {
		return err
	}
	if err := r.restorer.CheckStorage(ctx, r.target); err != nil {
		return err
	}
	if r.Clone {
		return nil // the original cluster may keep running
	}
	others := slices.DeleteFunc(slices.Clone(r.saved.Members), func(m cluster.Member) bool { return m.Addr == cfg.Address })
	warnings, err := recovery.CheckLost(ctx, others)
	if err != nil {
		return err
	}
	for _, w := range warnings {
		r.Progress("note: %s", w)
	}
	if !slices.ContainsFunc(r.saved.Settings.ClientNets, func(n netip.Prefix) bool { return n.Contains(cfg.Address) }) {
		r.Progress("note: clients are allowed only from %s, and this host has %s: if they now connect from elsewhere, "+
			"run pgha config set clients+=NETWORK",
			joinPrefixes(r.saved.Settings.ClientNets), cfg.Address)
	}
	if err := r.checkFloating(ctx, cfg, r.saved.Settings.Floating); err != nil {
		r.Progress("note: the floating address is not restored: %v", err)
		r.saved.Settings.Floating = nil
	}
	if r.Key.Local {
		return nil // no node writes to a copy of a lost node's disk
	}
	return r.restorer.WaitArchiveIdle(ctx, r.target, r.Progress)
}
