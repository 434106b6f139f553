package partial

import (
	"strings"
	"testing"

	"pgha/api"
	"pgha/internal/pg/postgres/tablerestore"
)

func TestTablePlanListsWhatApplies(t *testing.T) {
	with := func(tables ...tablerestore.LiveTable) *tablerestore.Preview {
		return &tablerestore.Preview{Tables: tables}
	}
	orders := tablerestore.LiveTable{Name: "public.orders", Into: "old.orders"}
	for name, c := range map[string]struct {
		live       *tablerestore.Preview
		has, lacks string
	}{
		"unknown":     {nil, "dropped overwritten publication functions foreign", "Warning"},
		"dropped":     {with(), "dropped functions foreign", "overwritten publication"},
		"published":   {&tablerestore.Preview{Publishes: true}, "publication", "Warning"},
		"exists":      {with(orders), "old.orders", "dropped publication superuser foreign Warning"},
		"superuser's": {with(tablerestore.LiveTable{OfSuperuser: true}), "superuser", "publication"},
		"unlogged":    {with(tablerestore.LiveTable{Unlogged: true}), "unlogged", "publication"},
		"ambiguous":   {with(orders, orders), "--database", "publication"},
	} {
		var p api.Plan
		describeLoad(&p, c.live, "old")
		for word := range strings.FieldsSeq(c.has + " " + c.lacks) {
			if strings.Contains(p.String(), word) != strings.Contains(c.has, word) {
				t.Errorf("%s: wrong about %q:\n%s", name, word, p)
			}
		}
	}
}
