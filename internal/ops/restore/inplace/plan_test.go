package inplace

import (
	"strings"
	"testing"
	"time"

	"pgha/internal/ops/restore/external"
	"pgha/internal/ops/restore/target"
)

func TestPlansListLosses(t *testing.T) {
	inv := external.Inventory{
		Unlogged: []string{"app.public.carts"}, Slots: []string{"warehouse"}, Subscriptions: []string{"app.prices"}, Complete: true,
		PhysicalSlots: []string{"vault"},
	}
	past := operation{Target: target.Target{At: time.Unix(1, 0)}}
	const all = "carts warehouse prices passwords"
	for name, tc := range map[string]struct {
		losses     external.Losses
		has, lacks string
	}{
		"time":             {past.losses(inv, "/saved"), all + " vault", "/saved"},
		"restore point":    {operation{Target: target.Target{Point: "p"}}.losses(inv, ""), all, "saved"},
		"latest":           {operation{}.losses(inv, ""), "carts warehouse vault", "prices"},
		"undo":             {operation{Undo: true}.losses(inv, "/saved"), all + " /saved vault", "No backup"},
		"undo from backup": {operation{Undo: true, FromRepo: true}.losses(inv, "/saved"), all, "/saved"},
		"no primary":       {past.losses(external.Inventory{}, ""), "unlogged slots Subscriptions passwords", "none"},
		"none of them":     {past.losses(external.Inventory{Complete: true}, ""), "passwords", "none"},
		"only slots":       {past.losses(external.Inventory{Slots: inv.Slots, Complete: true}, ""), "warehouse", "unlogged"},
		"beside":           {inv.BesideLosses(), all, "lost"},
	} {
		plan := strings.Join(tc.losses.Lines, "\n")
		for _, want := range strings.Fields(tc.has) {
			if !strings.Contains(plan, want) || strings.Contains(plan, tc.lacks) {
				t.Errorf("%s: want %q and no %q in:\n%s", name, want, tc.lacks, plan)
			}
		}
	}
}
