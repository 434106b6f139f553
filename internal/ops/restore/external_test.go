package restore

import (
	"strings"
	"testing"
	"time"

	"pgha/internal/model/cluster"
	"pgha/internal/ops/restore/external"
	"pgha/internal/pg/patroni"
)

func TestPlansListLosses(t *testing.T) {
	inv := external.Inventory{
		Unlogged: []string{"app.public.carts"}, Slots: []string{"warehouse"}, Subscriptions: []string{"app.prices"}, Complete: true,
	}
	past := operation{Target: Target{At: time.Unix(1, 0)}}
	var lost FreshHost
	lost.UseSavedState(t.Context(), cluster.NewSnapshotReader(map[string][]byte{
		patroni.Prefix("main") + patroni.KeyConfig: []byte(`{"slots": {"n1": {"type": "physical"}, "warehouse": {"type": "logical"}}}`),
	}, "id", nil), "main")
	const all = "carts warehouse prices passwords"
	for name, tc := range map[string]struct {
		lines      []string
		has, lacks string
	}{
		"time":             {past.losses(inv, "/saved"), all, "/saved"},
		"restore point":    {operation{Target: Target{Point: "p"}}.losses(inv, ""), all, "saved"},
		"latest":           {operation{}.losses(inv, ""), "carts warehouse", "prices"},
		"undo":             {operation{Undo: true}.losses(inv, "/saved"), all + " /saved", "backup"},
		"undo from backup": {operation{Undo: true, FromRepo: true}.losses(inv, "/saved"), all, "/saved"},
		"no primary":       {past.losses(external.Inventory{}, ""), "unlogged slots Subscriptions passwords", "none"},
		"beside":           {inv.BesideLosses(), all, "lost"},
		"total loss":       {lost.Losses(), "unlogged warehouse Subscriptions passwords", "n1"},
	} {
		plan := strings.Join(tc.lines, "\n")
		for _, want := range strings.Fields(tc.has) {
			if !strings.Contains(plan, want) || strings.Contains(plan, tc.lacks) {
				t.Errorf("%s: want %q and no %q in:\n%s", name, want, tc.lacks, plan)
			}
		}
	}
}
