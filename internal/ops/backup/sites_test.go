package backup

import (
	"testing"
	"time"

	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

func TestDecidePlacement(t *testing.T) {
	type disks = [localRepoCount]string
	w := node.World{Members: []cluster.Member{
		{Name: "n1", Role: cluster.RoleData}, {Name: "n2", Role: cluster.RoleData}, {Name: "a1", Role: cluster.RoleData, Site: "west"},
	}}
	for _, tc := range []struct {
		name, site           string
		before, want, remote disks
	}{
		{"first choice", "", disks{}, disks{"n1", "n2"}, disks{}},
		{"replaced node", "", disks{"n1", "n0"}, disks{"n1", "n2"}, disks{}},
		{"move", "west", disks{"n1", "n2"}, disks{"a1"}, disks{"n1", "n2"}},
		{"settled", "west", disks{"a1"}, disks{"a1"}, disks{}},
		{"move back", "", disks{"a1"}, disks{"n1", "n2"}, disks{"a1"}},
		{"unknown members", "east", disks{"a1"}, disks{"a1"}, disks{}},
	} {
		w.Settings.Site = tc.site
		got := decidePlacement(storedSettings{Disks: tc.before}, w, time.Now())
		if got.Disks != tc.want || got.RemoteDisks != tc.remote || got.Since.IsZero() != (tc.remote == disks{}) {
			t.Errorf("%s: got %q, remote %q, since %s", tc.name, got.Disks, got.RemoteDisks, got.Since)
		}
	}
}
