package install

import (
	"slices"
	"strings"
	"testing"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
)

// A wrong Begin is a second cluster beside one that lives.
func TestDecideNext(t *testing.T) {
	host := func(name string, is standing, change ...func(*seenHost)) seenHost {
		h := seenHost{node: config.PlannedNode{Name: name, Role: cluster.RoleData}, is: is, why: name + " says why"}
		if name == "w" {
			h.node.Role = cluster.RoleWitness
		}
		if is == member || is == unproven {
			h.cluster, h.clusterID, h.signs = "main", "A", name != "w"
		}
		for _, f := range change {
			f(&h)
		}
		return h
	}
	knows := func(you string) func(*seenHost) { return func(h *seenHost) { h.you = you } }
	of := func(id string) func(*seenHost) { return func(h *seenHost) { h.clusterID = id } }
	other := func(h *seenHost) { h.clusterID, h.cluster = "", "" } // no pgha at all
	for _, tc := range []struct {
		name                string
		founder, unfinished bool
		others              []seenHost
		want                Next
		says                string
	}{
		{"all are blank", true, false, []seenHost{host("n2", waiting), host("w", waiting)}, Begin, "n2 and w"},
		{"the witness is late", true, false, []seenHost{host("n2", waiting), host("w", silent)}, Begin, "n2"},
		{"a data node is late, or has the cluster alone", true, false, []seenHost{host("n2", silent), host("w", waiting)}, Wait, "may hold the cluster"},
		{"nobody is there", true, false, []seenHost{host("n2", silent), host("w", silent)}, Wait, "no other host waits yet"},
		{"another one begins", false, false, []seenHost{host("n1", waiting), host("w", waiting)}, Wait, "first data node"},
		{"the first one is away", false, false, []seenHost{host("n1", silent), host("w", waiting)}, Wait, "first data node"},
		{"the first one has begun", false, false, []seenHost{host("n1", member), host("w", waiting)}, Enter, "n1 is a member"},
		{"the first one has no token yet", false, false, []seenHost{host("n1", unproven), host("w", waiting)}, Wait, "n1 says why"},
		{"a late one", false, false, []seenHost{host("n1", member), host("w", unproven)}, Enter, "n1"},

		{"the first one was made again", true, false, []seenHost{host("n2", member, knows("n1")), host("w", unproven, knows("n1"))}, Refuse, "On n2: pgha member replace n1"},
		{"and the secret is forgotten", true, false, []seenHost{host("n2", unproven, knows("n1")), host("w", unproven, knows("n1"))}, Refuse, "On n2: pgha member replace n1"},
		{"and the witness is asked first", true, false, []seenHost{host("w", unproven, knows("n1")), host("n2", unproven, knows("n1"))}, Refuse, "On n2: pgha member replace n1"},
		{"and has another address, so that nobody lets it in", true, false, []seenHost{host("n2", silent), host("w", silent)}, Wait, "no other host waits yet"},
		{"and the witness too", true, false, []seenHost{host("n2", unproven, knows("n1")), host("w", waiting)}, Refuse, "pgha member replace n1"},
		{"and n2 does not know the address", true, false, []seenHost{host("n2", unproven), host("w", waiting)}, Wait, "n2 says why"},
		{"another one was made again", false, false, []seenHost{host("n1", member, knows("n2")), host("w", unproven, knows("n2"))}, Refuse, "On n1: pgha member replace n2"},

		{"a join was interrupted", false, true, []seenHost{host("n1", member, knows("n2")), host("w", waiting)}, Enter, "n1"},
		{"and its cluster is away", true, true, []seenHost{host("n2", silent), host("w", waiting)}, Wait, "interrupted"},

		{"something answers that is not understood", true, false, []seenHost{host("n2", unproven, other), host("w", waiting)}, Wait, "n2 says why"},
		{"another file", true, false, []seenHost{host("n2", elsewhere), host("w", waiting)}, Wait, "n2 says why"},
		{"another secret", true, false, []seenHost{host("n2", waiting), host("w", stranger)}, Wait, "w says why"},
		{"hosts of two clusters", false, false, []seenHost{host("n1", member), host("w", unproven, of("B"))}, Foreign, "n1 and w are of different clusters"},
		{"a host of a cluster with another name", true, false, []seenHost{host("n2", unproven, func(h *seenHost) { h.cluster = "shop" }), host("w", waiting)}, Foreign, "n2 is a node of cluster shop, and the file is of cluster main"},
	} {
		got, why := decideNext(observation{cluster: "main", founder: tc.founder, unfinished: tc.unfinished, others: tc.others})
		if got != tc.want || !strings.Contains(why, tc.says) {
			t.Errorf("%s: %d, %s; want %d, %q", tc.name, got, why, tc.want, tc.says)
		}
	}
}

// No mixture of answers has a host begin that is not the first, or beside anybody who may
// hold a cluster.
func TestBeginsOnlyAmongBlankHosts(t *testing.T) {
	all := []standing{silent, waiting, elsewhere, stranger, member, unproven}
	for _, a := range all {
		for _, b := range all {
			for _, founder := range []bool{true, false} {
				o := observation{founder: founder, others: []seenHost{{node: config.PlannedNode{Name: "a", Role: cluster.RoleData}, is: a}, {node: config.PlannedNode{Name: "b"}, is: b}}}
				next, _ := decideNext(o)
				both := []standing{a, b}
				may := founder && a != silent && slices.Contains(both, waiting) && !slices.ContainsFunc(both, func(s standing) bool { return s != waiting && s != silent })
				if (next == Begin) != may {
					t.Errorf("founder %t, others %v: begins %t", founder, both, next == Begin)
				}
			}
		}
	}
}
