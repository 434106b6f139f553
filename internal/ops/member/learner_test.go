package member

import (
	"slices"
	"testing"

	"pgha/api"
	"pgha/internal/model/cluster"
)

func TestDecideAddLearner(t *testing.T) {
	for _, c := range []struct {
		members, learners int
		version, site     string
		ok                bool
	}{
		{3, 1, "older", "", true}, {3, 2, "older", "", false}, {3, 0, "older", "west", false},
		{8, 5, api.Version, "west", true}, {9, 0, api.Version, "west", false}, {9, 0, api.Version, "", true},
	} {
		members := slices.Repeat([]cluster.Member{{Name: "n", Version: c.version}}, c.members)
		if err := decideAddLearner(members, cluster.Member{Site: c.site}, c.learners); (err == nil) != c.ok {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
