package databases

import (
	"math"
	"slices"
	"strings"
	"testing"

	"pgha/internal/pg/postgres/schemacheck"
)

func TestKeyRemedy(t *testing.T) {
	for _, c := range []struct {
		limit      int64
		dependents []string
		want       string
		hasSQL     bool
	}{
		{math.MaxInt32, nil, "pgha psql", true},
		{math.MaxInt32, []string{"trigger noted"}, "t.id need bigint, which can break trigger noted;", false},
		{math.MaxInt32, slices.Repeat([]string{"function f()"}, 12), "f() and 2 more", false},
		{2_100_000_000, nil, "limit of 2100000000", false},
	} {
		got := keyRemedy("app", schemacheck.Key{Min: 1, Start: 1, Max: c.limit, Increment: 1, Value: 2e9, Dependents: c.dependents,
			Columns: []schemacheck.Column{{Table: "t", Name: "id", Max: math.MaxInt32}}})
		if !strings.Contains(got, c.want) || strings.Contains(got, "ALTER") != c.hasSQL {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}
