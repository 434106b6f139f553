package main

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/pg/postgres/drops"
)

func TestDecideDrop(t *testing.T) {
	drop := func(second int64, statement, database, schema, table string) drops.Drop {
		return drops.Drop{Before: time.Unix(second, 0).UTC(), Statement: statement, Database: database, Schema: schema, Table: table}
	}
	orders := drop(1, drops.DropTable, "shop", "public", "orders")
	truncated := drop(2, drops.Truncate, "shop", "public", "orders")
	other := drop(3, drops.DropTable, "crm", "Sales", "orders")
	similar := drop(4, drops.DropTable, "shop", "public", "orders_log")
	oldCopy := drop(5, drops.DropTable, "shop", "restored_20261221_140259", "orders")
	const dropped = "shop.public.orders was dropped at 1970-01-01 00:00:01+00."
	for _, c := range []struct {
		name, database string
		found          []drops.Drop
		want           string
	}{
		{"ORDERS", "", []drops.Drop{orders, similar, oldCopy, drop(6, drops.DropUnknown, "shop", "", "")}, dropped},
		{"orders", "", []drops.Drop{truncated}, "shop.public.orders was truncated"},
		{"orders", "", []drops.Drop{drop(1, drops.Truncate, "shop", "public", "orders"), orders}, dropped},
		{"orders", "shop", []drops.Drop{orders, other}, dropped},
		{`"Sales".orders`, "", []drops.Drop{orders, other}, `crm."Sales".orders was dropped`},
		{"Sales.orders", "", []drops.Drop{orders, other}, `crm."Sales".orders was dropped`},
		{"orders", "", []drops.Drop{orders, other}, "refused: orders was dropped or truncated 2 times"},
		{"orders", "", []drops.Drop{orders, truncated}, "refused: orders was dropped or truncated 2 times"},
		{`"Orders"`, "", []drops.Drop{orders}, "refused: no DROP or TRUNCATE"},
		{"orders", "", []drops.Drop{similar, oldCopy}, "refused: no DROP or TRUNCATE"},
		{"orders", "", append(slices.Repeat([]drops.Drop{similar}, drops.MaxDrops-1), orders), "refused: too many"},
	} {
		d, err := decideDrop(api.Drops{Drops: c.found}, c.name, c.database)
		got := describeDrop(d)
		if err != nil {
			got = "refused: " + err.Error()
		}
		if !strings.HasPrefix(got, c.want) || err != nil && !strings.Contains(got, "\n    pgha restore ") {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
	if _, err := decideDrop(api.Drops{Drops: []drops.Drop{orders}, NoPrimary: true}, "orders", ""); err == nil {
		t.Error("a drop was offered without a primary")
	}
}

// Each printed name must parse back, and the search must find its table.
func TestTableNamesParseBack(t *testing.T) {
	random, letters := rand.New(rand.NewPCG(1, 2)), []rune("aB_1.\" \n'ä")
	word := func() string {
		var text strings.Builder
		for range 1 + random.IntN(5) {
			text.WriteRune(letters[random.IntN(len(letters))])
		}
		return text.String()
	}
	for range 2000 {
		d := drops.Drop{Schema: word(), Table: word()}
		name := qualifyTable(d.Schema, d.Table)
		if !isNamed(d, name) || !isNamed(d, quoteIdentifier(d.Table)) || !strings.Contains(d.Schema+"."+d.Table, searchText(name)) {
			t.Fatalf("%q does not name %+v", name, d)
		}
		searchText(word() + word()) // must not panic
	}
}
