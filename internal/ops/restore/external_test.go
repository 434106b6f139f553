package restore

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"pgha/internal/model/cluster"
	"pgha/internal/pg/patroni"
)

func TestPlansListLosses(t *testing.T) {
	inv := externalInventory{[]string{"app.public.carts"}, []string{"warehouse"}, []string{"app.prices"}, true}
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
		"time":             {inv.inPlace(past, "/saved"), all, "/saved"},
		"restore point":    {inv.inPlace(operation{Target: Target{Point: "p"}}, ""), all, "saved"},
		"latest":           {inv.inPlace(operation{}, ""), "carts warehouse", "prices"},
		"undo":             {inv.inPlace(operation{Undo: true}, "/saved"), all + " /saved", "backup"},
		"undo from backup": {inv.inPlace(operation{Undo: true, FromRepo: true}, "/saved"), all, "/saved"},
		"no primary":       {externalInventory{}.inPlace(past, ""), "unlogged slots Subscriptions passwords", "none"},
		"beside":           {inv.beside(), all, "lost"},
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

func TestListNamesIsLimited(t *testing.T) {
	var names []string
	for i := range maxListedNames + 2 {
		names = append(names, strconv.Itoa(i), strconv.Itoa(i))
	}
	if got := listNames(names); !strings.HasSuffix(got, " and 2 more") {
		t.Errorf("got %q", got)
	}
}
