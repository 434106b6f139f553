package lab

import (
	"fmt"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestDrops(t *testing.T) {
	tests := []struct {
		name     string
		cuts     []pair
		isolated []string
		want     []drop
	}{
		{name: "none"},
		{"two hosts", []pair{pairOf("bb", "aa")}, nil, []drop{{"forward", "p-aa", "p-bb"}, {"forward", "p-bb", "p-aa"}}},
		{"clients first", []pair{pairOf("zz", Clients)}, nil, []drop{{"input", "p-zz", ""}, {"output", "", "p-zz"}}},
		{"clients last", []pair{pairOf(Clients, "aa")}, nil, []drop{{"input", "p-aa", ""}, {"output", "", "p-aa"}}},
		{"isolated", nil, []string{"aa"}, []drop{{"forward", "", "p-aa"}, {"forward", "p-aa", ""}, {"input", "p-aa", ""}, {"output", "", "p-aa"}}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			cuts, isolated := map[pair]bool{}, map[string]bool{}
			for _, c := range tt.cuts {
				cuts[c] = true
			}
			for _, i := range tt.isolated {
				isolated[i] = true
			}
			less := func(a, b drop) bool { return fmt.Sprint(a) < fmt.Sprint(b) }
			if diff := cmp.Diff(tt.want, drops(cuts, isolated), cmp.AllowUnexported(drop{}), cmpopts.SortSlices(less), cmpopts.EquateEmpty()); diff != "" {
				t.Error(diff)
			}
		})
	}
}
