package localrepo

import (
	"testing"
	"time"

	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops/backup/settings"
)

type disks = [settings.LocalRepoCount]string

func TestDecideRepoNodes(t *testing.T) {
	for _, tc := range []struct {
		name   string
		before disks
		data   []string
		want   disks
	}{
		{"one node", disks{}, []string{"n1"}, disks{"n1"}},
		{"the second has joined", disks{"n1"}, []string{"n2", "n1"}, disks{"n1", "n2"}},
		{"a third holds none", disks{"n1", "n2"}, []string{"a", "n1", "n2"}, disks{"n1", "n2"}},
		{"the first has left, and the third takes its number", disks{"n1", "n2"},
			[]string{"n2", "n3"}, disks{"n3", "n2"}},
		{"there is nobody for who has left", disks{"n1", "n2"}, []string{"n2"}, disks{"", "n2"}},
		{"somebody takes the place", disks{"", "n2"}, []string{"n2", "n4"}, disks{"n4", "n2"}},
		{"the roster is not known yet", disks{"n1", "n2"}, nil, disks{"n1", "n2"}},
	} {
		if got := decideRepoNodes(tc.before, tc.data); got != tc.want {
			t.Errorf("%s: %v, want %v", tc.name, got, tc.want)
		}
	}
}

func TestDecidePlacement(t *testing.T) {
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
		got := DecidePlacement(settings.Stored{Disks: tc.before}, w, time.Now())
		if got.Disks != tc.want || got.RemoteDisks != tc.remote || got.Since.IsZero() != (tc.remote == disks{}) {
			t.Errorf("%s: got %q, remote %q, since %s", tc.name, got.Disks, got.RemoteDisks, got.Since)
		}
	}
}
