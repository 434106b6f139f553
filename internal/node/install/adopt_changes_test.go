package install

import (
	"net/netip"
	"strings"
	"testing"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
)

func testDestination() Destination {
	return Destination{
		Node:     config.File{Address: netip.MustParseAddr("127.0.0.1"), Ports: cluster.DefaultPorts()},
		Settings: cluster.Settings{ClientNets: []netip.Prefix{netip.MustParsePrefix("10.0.0.0/8")}},
	}
}

func TestLoginNotes(t *testing.T) {
	for row, want := range map[string]string{
		"app,shop,,10.1.1.1,true,true":        "",
		"app,shop,,::1,true,true":             "",
		"app,shop,,10.1.1.1,false,true":       "has no TLS",
		"app,shop,,10.1.1.1,true,false":       "has no password",
		"app,shop,,192.0.2.1,true,true":       "from 192.0.2.1: its address is not in --clients",
		"app,shop,,,false,true":               "Unix socket",
		"barman,,,10.1.1.1,true,true":         "physical replication",
		"postgres,shop,,10.1.1.1,true,true":   "reserves this role",
		"replicator,shop,,10.1.1.1,true,true": "reserves this role",
	} {
		var found catalog
		found.scanLogin(strings.Split(row, ","))
		a := Adoption{Dir: t.TempDir(), logins: found.logins}
		_, got, _ := strings.Cut(strings.Join(a.Notes(testDestination()), "\n"), "this login")
		if (got == "") != (want == "") || !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", row, got, want)
		}
	}
}

func TestListenAddresses(t *testing.T) {
	for lines, want := range map[string]string{
		"/run/postgresql\n*\n": "/run/postgresql localhost 10.0.0.1",
		"..\n\n":               "/srv",
		"\n10.0.0.2\n":         "10.0.0.2",
		"":                     "",
	} {
		hosts, _ := listenAddresses("/srv/data", "7\n/srv/data\n0\n5432\n"+lines, netip.MustParseAddr("10.0.0.1"))
		if got := strings.Join(hosts, " "); got != want {
			t.Errorf("%q: got %q, want %q", lines, got, want)
		}
	}
}
