package settings

import (
	"testing"

	"pgha/api"
	"pgha/internal/model/cluster"
)

// No node may get settings that its version cannot read.
func TestInstantProfileNeedsSameVersion(t *testing.T) {
	same, mixed := []cluster.Member{{Name: "n1", Version: api.Version}},
		[]cluster.Member{{Name: "n1", Version: api.Version}, {Name: "n2", Version: "v0.0.1"}}
	for _, tc := range []struct {
		before, next string
		members      []cluster.Member
		ok           bool
	}{
		{"fast", "instant", same, true},
		{"fast", "instant", mixed, false},
		{"instant", "instant", mixed, true}, // unchanged
		{"instant", "fast", mixed, true},
		{"fast", "steady", mixed, true},
	} {
		if err := checkProfile(tc.before, tc.next, tc.members); (err == nil) != tc.ok {
			t.Errorf("%s to %s: error %v", tc.before, tc.next, err)
		}
	}
}
