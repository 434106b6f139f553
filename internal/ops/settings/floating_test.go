package settings

import (
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
)

func TestDecideFloatingChecks(t *testing.T) {
	type result = node.Result[api.FloatingReport]
	a := netip.MustParseAddr("10.1.0.100")
	holds, outside := result{Value: api.FloatingReport{Address: a}}, result{}
	silent := result{Err: errors.New("i/o timeout")}
	refuses := result{Err: cluster.Errorf(cluster.CodeUnavailable, "in use")}
	stranger := result{Err: cluster.Errorf(cluster.CodeNoMember, "not a member")}
	members := []cluster.Member{{Name: "n1"}, {Name: "witness"}, {Name: "r1", Site: "west"}, {Name: "r2", Site: "west"}}
	for name, c := range map[string]struct {
		n1, r1, r2 result
		failsOn    string
	}{
		"all answer":                         {outside, holds, holds, ""},
		"the other site is down":             {silent, holds, holds, ""},
		"the other site missed a join":       {stranger, holds, holds, ""},
		"the other site refuses":             {refuses, holds, holds, "n1"},
		"a node of the site is down":         {outside, holds, silent, "r2"},
		"the address may be the down site's": {silent, outside, outside, "n1"},
		"this node fails":                    {holds, silent, outside, "r1"},
	} {
		results := map[string]result{"n1": c.n1, "r1": c.r1, "r2": c.r2}
		chosen, err := decideFloatingChecks("r1", []netip.Addr{a}, members, results)
		if c.failsOn != "" {
			if !strings.Contains(fmt.Sprint(err), " on "+c.failsOn+":") {
				t.Errorf("%s: %v", name, err)
			}
		} else if _, known := chosen["n1"]; err != nil || chosen["r1"] != a || known != (c.n1.Err == nil) {
			t.Errorf("%s: %v, %v", name, chosen, err)
		}
	}
}
