package tablerestore

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
)

func TestDecideEntries(t *testing.T) {
	const (
		stateType = iota + 1
		auditFunction
		users
		orders
		totalsView
		auditTrigger
		buyerKey
		ownPolicy
		rowSecurity
	)
	const typeCatalog, functionCatalog, triggerCatalog, constraintCatalog, policyCatalog = 1247, 1255, 2620, 2606, 3256
	all := []entry{
		{address{typeCatalog, stateType}, stateType, "TYPE public state", nil},
		{address{functionCatalog, auditFunction}, auditFunction, "FUNCTION public audit()", nil},
		{address{pgClass, users}, users, "TABLE public users", nil},
		{address{pgClass, orders}, orders, "TABLE public orders", []int{stateType}},
		{address{pgClass, totalsView}, totalsView, "VIEW public totals", []int{orders}},
		{address{triggerCatalog, auditTrigger}, auditTrigger, "TRIGGER public orders audit", []int{orders, auditFunction}},
		{address{constraintCatalog, buyerKey}, buyerKey, "FK CONSTRAINT public orders buyer", []int{orders, users}},
		{address{policyCatalog, ownPolicy}, ownPolicy, "POLICY public orders own", []int{orders, users}},
		{address{0, orders}, rowSecurity, "ROW SECURITY public orders", []int{orders}},
	}
	partsOfOrders := map[address]bool{
		{pgClass, orders}: true, {triggerCatalog, auditTrigger}: true,
		{constraintCatalog, buyerKey}: true, {policyCatalog, ownPolicy}: true,
	}
	wholeTable := []int{orders, auditTrigger, ownPolicy, rowSecurity}
	for _, tc := range []struct {
		name                            string
		rowsOnly                        bool
		missing                         []uint32
		create, links, leftOut, blocked []int
	}{
		{name: "table dropped", create: wholeTable, links: []int{buyerKey}},
		{
			name: "type, function and view dropped too", missing: []uint32{stateType, auditFunction, totalsView},
			create: append([]int{stateType, auditFunction}, wholeTable...), links: []int{buyerKey}, leftOut: []int{totalsView},
		},
		{
			name: "the policy's table dropped too", missing: []uint32{users},
			create: append([]int{users}, wholeTable...), links: []int{buyerKey}, blocked: []int{users},
		},
		{name: "rows only", rowsOnly: true},
		{name: "rows need only their type", rowsOnly: true, missing: []uint32{stateType, auditFunction, users}, create: []int{stateType}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			got := decideEntries(all, partsOfOrders, tc.rowsOnly, func(a address) bool { return slices.Contains(tc.missing, a.OID) })
			checkEntries(t, "created", got.create, tc.create)
			checkEntries(t, "linked", got.links, tc.links)
			checkEntries(t, "left out", got.leftOut, tc.leftOut)
			checkEntries(t, "blocked", got.blocked, tc.blocked)
		})
	}
}

func checkEntries(t *testing.T, outcome string, got []entry, want []int) {
	t.Helper()
	if !slices.EqualFunc(got, want, func(e entry, id int) bool { return e.id == id }) {
		t.Errorf("%s are %v, want the entries %v", outcome, got, want)
	}
}

func TestParseTOCWithArbitraryNames(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	pieces := []string{" ", ";", "\t", ";\tdepends on: 7", "1; 2 3", `"`, `\`, "ä"}
	for range 500 {
		want := entry{address{random.Uint32(), random.Uint32()}, random.IntN(1e6), "TABLE ", []int{random.IntN(1e6)}}
		for range random.IntN(8) {
			want.label += pieces[random.IntN(len(pieces))]
		}
		text := fmt.Sprintf("; header\n%d; %d %d %s\n;\tdepends on: %d\n", want.id, want.Catalog, want.OID, want.label, want.dependsOn[0])
		if got, err := parseTOC(text); err != nil || !reflect.DeepEqual(got, []entry{want}) {
			t.Fatalf("%q: got %+v, %v", text, got, err)
		}
		_, _ = parseTOC(text[random.IntN(len(text)):]) // must not panic
	}
}
