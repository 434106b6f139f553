package settings

import (
	"testing"

	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

func TestUpdateWindowNeedsThreeLocalNodes(t *testing.T) {
	data, witness := cluster.Member{Role: cluster.RoleData}, cluster.Member{Role: cluster.RoleWitness}
	remote := cluster.Member{Role: cluster.RoleData, Site: "far"}
	for name, c := range map[string]struct {
		members  []cluster.Member
		warnings int
	}{
		"a witness":                 {[]cluster.Member{data, data, witness}, 0},
		"three data nodes":          {[]cluster.Member{data, data, data, remote}, 0},
		"the third node is remote":  {[]cluster.Member{data, data, remote}, 1},
		"the second node is remote": {[]cluster.Member{data, remote, witness}, 1},
	} {
		p := plan{next: cluster.Settings{UpdateWindow: "Sun 02:00-05:00"}}
		warnOfUpdateWindow(&p, node.World{Members: c.members})
		if len(p.Warnings) != c.warnings {
			t.Errorf("%s: %q", name, p.Warnings)
		}
	}
}
