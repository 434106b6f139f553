package inplace

import (
	"testing"

	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

func TestOnlyLastPrimaryRestoresInRemoteSite(t *testing.T) {
	w := node.World{Members: []cluster.Member{{Name: "near", Site: cluster.DefaultSite}, {Name: "far", Site: "dr"}}}
	for _, tc := range []struct {
		node, lastPrimary string
		refused           bool
	}{
		{node: "near", lastPrimary: "far"},
		{node: "far", lastPrimary: "far"},
		{node: "far", lastPrimary: "near", refused: true},
		{node: "far", lastPrimary: "", refused: true},
	} {
		p := preflight{request: request{gateOwner: tc.lastPrimary}, next: operation{Node: tc.node}}
		if err := p.checkNodeIsActive(w); (err != nil) != tc.refused {
			t.Errorf("%+v: %v", tc, err)
		}
	}
}
