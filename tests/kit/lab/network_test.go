package lab

import (
	"fmt"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
)

func TestDropRules(t *testing.T) {
	tests := []struct {
		name     string
		cuts     []pair
		isolated []string
		want     []dropRule
	}{
		{name: "none"},
		{"two hosts", []pair{pairOf("bb", "aa")}, nil, []dropRule{{"forward", "p-aa", "p-bb"}, {"forward", "p-bb", "p-aa"}}},
		{"clients first", []pair{pairOf("zz", Clients)}, nil, []dropRule{{"input", "p-zz", ""}, {"output", "", "p-zz"}}},
		{"clients last", []pair{pairOf(Clients, "aa")}, nil, []dropRule{{"input", "p-aa", ""}, {"output", "", "p-aa"}}},
		{"isolated", nil, []string{"aa"},
			[]dropRule{{"forward", "", "p-aa"}, {"forward", "p-aa", ""}, {"input", "p-aa", ""}, {"output", "", "p-aa"}}},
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
			less := func(a, b dropRule) bool { return fmt.Sprint(a) < fmt.Sprint(b) }
			if diff := cmp.Diff(tt.want, dropRules(cuts, isolated), cmp.AllowUnexported(dropRule{}),
				cmpopts.SortSlices(less), cmpopts.EquateEmpty()); diff != "" {
				t.Error(diff)
			}
		})
	}
}
