package main

import (
	"testing"

	"pgha/internal/base/fsx"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
)

// TestOutlived: when the distribution's PostgreSQL must not come back with the data of a
// cluster that goes on elsewhere.
func TestOutlived(t *testing.T) {
	n1, n2, w := cluster.Member{Name: "n1", Role: cluster.RoleData}, cluster.Member{Name: "n2", Role: cluster.RoleData}, cluster.Member{Name: "w", Role: cluster.RoleWitness}
	for _, tt := range []struct {
		name    string
		state   config.State
		members []cluster.Member
		want    bool
	}{
		{"its own data", config.State{}, []cluster.Member{n1, n2, w}, false},
		{"adopted, and alone", config.State{Adopted: "/data"}, []cluster.Member{n1, w}, false},
		{"adopted, with a replica", config.State{Adopted: "/data"}, []cluster.Member{n1, n2, w}, true},
		{"adopted, and replaced meanwhile", config.State{Adopted: "/data", Removed: &config.Removal{}}, nil, true},
		{"restored from backups", config.State{Adopted: "/data", Restored: true}, []cluster.Member{n1, n2}, false},
	} {
		paths := config.DefaultPaths()
		paths.Lib = t.TempDir()
		if err := fsx.WriteJSON(paths.Roster(), config.Roster{Members: tt.members}, 0o600); err != nil {
			t.Fatal(err)
		}
		tt.state.Node = "n1"
		if got := outlived(paths, tt.state); got != tt.want {
			t.Errorf("%s: %v", tt.name, got)
		}
	}
}
