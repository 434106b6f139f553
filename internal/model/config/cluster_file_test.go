package config

import (
	"net/netip"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

const clusterFile = `cluster: main
nodes:
  - {name: n1, address: 10.0.0.11}
  - {name: n2, address: 10.0.0.12}
  - {name: w, address: 10.0.0.13, role: witness}
`

func TestClusterFile(t *testing.T) {
	plain, err := ParseClusterFile("cluster.yml",
		[]byte(clusterFile+"settings: {clients: [10.0.0.0/16, 10.1.0.0/16], async: on, postgresql: {work_mem: 64MB}}\n"))
	if err != nil {
		t.Fatal(err)
	}
	want := ClusterFile{Cluster: "main", Nodes: []PlannedNode{
		{"n1", netip.MustParseAddr("10.0.0.11"), "data"}, {"n2", netip.MustParseAddr("10.0.0.12"), "data"},
		{"w", netip.MustParseAddr("10.0.0.13"), "witness"},
	}, Settings: []Change{{Key: "async", Value: "on"}, {Key: "clients", Value: "10.0.0.0/16,10.1.0.0/16"},
		{Key: "postgresql.work_mem", Value: "64MB"}}}
	if diff := cmp.Diff(want, plain, cmpAddrs); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	if plain.BootstrapNode().Name != "n1" {
		t.Errorf("the bootstrap node is %s, want n1", plain.BootstrapNode().Name)
	}
	// A byte order mark, CRLF and alternative spellings do not change the result.
	respell := strings.NewReplacer("n1", "N1.Example.COM", "n2", `"n2"`, "witness", "Witness", "10.0.0.12", "::ffff:10.0.0.12")
	handEdited := "\ufeff" + strings.ReplaceAll(respell.Replace(clusterFile), "\n", "\r\n")
	if got, err := ParseClusterFile("cluster.yml", []byte(handEdited)); err != nil || got.Topology() != plain.Topology() {
		t.Errorf("%s, want %s: %v", got.Topology(), plain.Topology(), err)
	}
}

func TestClusterFileErrors(t *testing.T) {
	for name, tc := range map[string]struct{ text, wantMsg string }{
		"empty":                  {"# later\n", "is empty"},
		"two documents":          {clusterFile + "---\n" + clusterFile, "a separate file for each cluster"},
		"two clusters":           {clusterFile + "cluster: other\n", `cluster.yml:6: key "cluster"`},
		"an unknown key":         {clusterFile + "secret: x\n", `cluster.yml:6: key "secret": there is no such key`},
		"an unknown setting":     {clusterFile + "settings: {client: [10.0.0.0/16]}\n", "there is no such key"},
		"an invalid value":       {clusterFile + "settings: {clients: [everybody]}\n", `"everybody" is not a network`},
		"a node's own settings":  {clusterFile + "settings: {nodes: {n1: {memory: 4GB}}}\n", "pgha config set --node"},
		"a typo in braces":       {strings.Replace(clusterFile, "role", "rol", 1), `:5: key "nodes.rol": there is no such key`},
		"a typo in a block list": {"nodes:\n- name: n1\n- name: w\n  rol: witness\n", `:4: key "nodes.rol"`},
		"two address families":   {strings.Replace(clusterFile, "10.0.0.12", "'fd00::12'", 1), "mix IPv4 and IPv6"},
		"one node":               {"nodes: [{name: n1, address: 10.0.0.11}]\n", "pgha init"},
		"witnesses alone":        {strings.ReplaceAll(clusterFile, "}", ", role: witness}"), "role"},
		"an unknown role":        {strings.Replace(clusterFile, "witness", "arbiter", 1), `"arbiter": use data or witness`},
		"a name for an address":  {strings.Replace(clusterFile, "10.0.0.12", "n2.example.com", 1), "specify the IP address"},
		"an address with a zero": {strings.Replace(clusterFile, "10.0.0.12", "10.0.0.012", 1), "specify the IP address"},
		"one address twice":      {strings.Replace(clusterFile, "10.0.0.12", "10.0.0.11", 1), "n1 at 10.0.0.11 and n2 at 10.0.0.11"},
		"one name twice":         {strings.Replace(clusterFile, "n2", "N1", 1), "needs a unique name"},
		"a node without a name":  {strings.Replace(clusterFile, "name: n2, ", "", 1), "node 2 of the list has no name"},
		"a reserved name":        {strings.Replace(clusterFile, "n2", "postgres", 1), "reserved"},
	} {
		_, err := ParseClusterFile("cluster.yml", []byte(tc.text))
		if err == nil || !strings.Contains(err.Error(), tc.wantMsg) || strings.Contains(err.Error(), "\n") ||
			!strings.HasPrefix(err.Error(), "cluster.yml") {
			t.Errorf("%s: %v, want one line with %q", name, err, tc.wantMsg)
		}
	}
}
