package tablerestore

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
)

func TestDecideEntries(t *testing.T) {
	all := []entry{
		{address{1247, 1}, 1, "TYPE public state", nil},
		{address{1255, 2}, 2, "FUNCTION public audit()", nil},
		{address{pgClass, 3}, 3, "TABLE public users", nil},
		{address{pgClass, 4}, 4, "TABLE public orders", []int{1}},
		{address{pgClass, 5}, 5, "VIEW public totals", []int{4}},
		{address{2620, 6}, 6, "TRIGGER public orders audit", []int{4, 2}},
		{address{2606, 7}, 7, "FK CONSTRAINT public orders buyer", []int{4, 3}},
		{address{3256, 8}, 8, "POLICY public orders own", []int{4, 3}},
		{address{0, 4}, 9, "ROW SECURITY public orders", []int{4}},
	}
	parts := map[address]bool{{pgClass, 4}: true, {2620, 6}: true, {2606, 7}: true, {3256, 8}: true}
	for _, c := range []struct {
		rowsOnly bool
		missing  []uint32
		want     string // create, links, leftOut, blocked
	}{
		{false, nil, "[[4 6 8 9] [7] [] []]"},
		{false, []uint32{1, 2, 5}, "[[1 2 4 6 8 9] [7] [5] []]"},
		{false, []uint32{3}, "[[3 4 6 8 9] [7] [] [3]]"},
		{true, nil, "[[] [] [] []]"},
		{true, []uint32{1, 2, 3}, "[[1] [] [] []]"},
	} {
		s := decideEntries(all, parts, c.rowsOnly, func(a address) bool { return slices.Contains(c.missing, a.OID) })
		var ids [4][]int
		for i, list := range [][]entry{s.create, s.links, s.leftOut, s.blocked} {
			for _, e := range list {
				ids[i] = append(ids[i], e.id)
			}
		}
		if got := fmt.Sprint(ids); got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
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
