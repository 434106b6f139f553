package main

import (
	"net/netip"
	"strings"
	"testing"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/pki"
	"pgha/internal/pg/drivers"
)

func TestConnectTimeoutOutlastsFailover(t *testing.T) {
	want := map[string]float64{"fast": 5, "instant": 5, "steady": 15, "wide": 30}
	for _, profile := range cluster.Profiles {
		if got := drivers.TimersFor(profile, false).Connect.Seconds(); got != want[profile] {
			t.Errorf("%s: %v s, want %v", profile, got, want[profile])
		}
	}
}

func twoNodeFacts() clusterFacts {
	certs := []api.CertReport{{Role: pki.RolePostgres, Names: []string{"lb.example.com", "10.0.0.50"}}}
	return clusterFacts{status: api.Status{
		ReadWrite: []string{"10.0.0.1:5432", "10.0.0.2:5432"}, ReadOnly: []string{"10.0.0.1:5433", "10.0.0.2:5433"},
		Members: []api.MemberStatus{
			{Addr: netip.MustParseAddr("10.0.0.1"), Reachable: true, Certificates: certs},
			{Addr: netip.MustParseAddr("10.0.0.2"), Reachable: true, Certificates: certs},
		},
	}}
}

func TestConfigurationFollowsCluster(t *testing.T) {
	unchanged := func(*clusterFacts) {}
	firstDown := func(f *clusterFacts) { f.status.Members[0].Reachable = false }
	floating := func(f *clusterFacts) { f.status.Floating = []api.Floating{{Address: netip.MustParseAddr("fd00::100")}} }
	ownCert := func(f *clusterFacts) {
		f.status.Members[1].Certificates = []api.CertReport{{Names: []string{"*.example.org"}, Hosts: []string{"db.example.org"}}}
	}
	pooler := func(versions ...string) func(*clusterFacts) {
		return func(f *clusterFacts) { f.pooler, f.poolerVersions = "transaction", versions }
	}
	direct := func(f *clusterFacts) { f.pooler, f.status.Direct = "transaction", []string{"10.0.0.1:5434"} }
	for _, c := range []struct {
		name, client   string
		change         func(*clusterFacts)
		login          login
		want, unwanted string
	}{
		{"list", "libpq", unchanged, login{}, "@10.0.0.1:5432,10.0.0.2:5432/", "cannot fail over"},
		{"one node", "libpq", func(f *clusterFacts) { f.status.ReadWrite = f.status.ReadWrite[:1] }, login{}, "cannot fail over", ",10."},
		{"node down", "libpq", firstDown, login{}, "@10.0.0.2:5432,10.0.0.1:5432/", "Warning"},
		{"node down, one address", "node-postgres", firstDown, login{}, "needs one address", "10.0.0.1"},
		{"profile", "libpq", func(f *clusterFacts) { f.profile = "steady" }, login{}, "tcp_user_timeout=10000", "=7000"},
		{"floating", "jdbc", floating, login{}, "//[fd00::100]:5432/", "socketTimeout"},
		{"load balancer", "asyncpg", floating, login{host: "10.0.0.50"}, "TCP_USER_TIMEOUT, 7000", "Warning"},
		{"own certificate", "libpq", ownCert, login{readOnly: true}, "@db.example.org:5433/", "pgha"},
		{"wildcard", "jdbc", ownCert, login{host: "lb.example.org"}, "//lb.example.org:5432/", "pgha"},
		{"old pooler", "rails", pooler("1.24.1", "1.18.0"), login{}, `ALTER ROLE "app" SET intervalstyle`, "Warning: Rails cannot"},
		{"unknown pooler", "jdbc", pooler(), login{}, "prepareThreshold=0", "Warning"},
		{"new pooler", "rails", pooler("1.24.1", "1.24.1"), login{}, "advisory_locks", "ALTER ROLE"},
		{"installer", "installer", floating, login{}, "Host:      fd00::100\nPort:      5432\n", "Warning"},
		{"installer and pooler", "installer", pooler(), login{}, "direct_port=5434", "10.0.0.2"},
		{"installer and direct port", "installer", direct, login{host: "10.0.0.50"}, "@10.0.0.50:5434/", "Warning"},
		{"installer of a reader", "installer", direct, login{readOnly: true}, ":5433/", "5434"},
		{"driver and direct port", "go-pq", direct, login{}, "binary_parameters=yes", "5434"},
		{"reader beside the pooler", "jdbc", pooler(), login{readOnly: true}, ":5433/", "prepareThreshold"},
	} {
		facts := twoNodeFacts()
		c.change(&facts)
		c.login.user = "app"
		var out strings.Builder
		client, err := drivers.Find(c.client)
		if err != nil {
			t.Fatal(err)
		}
		target, err := c.login.target(facts)
		if err == nil {
			err = printClient(&out, client, target)
		}
		if err != nil || !strings.Contains(out.String(), c.want) || strings.Contains(out.String(), c.unwanted) {
			t.Errorf("%s: error %v; want %q and not %q in %s", c.name, err, c.want, c.unwanted, &out)
		}
	}
}

func TestPoolerRejectsOptionsInEachMode(t *testing.T) {
	for mode, want := range map[string]bool{"off": false, "session": true, "transaction": true} {
		facts := twoNodeFacts()
		facts.pooler = mode
		if target, err := (login{}).target(facts); err != nil || target.RejectsOptions != want {
			t.Errorf("pooler=%s: %+v, %v", mode, target, err)
		}
	}
}

func TestHostMustBeInCertificate(t *testing.T) {
	for _, host := range []string{"other.example.com", "lb.example.com:5432", "[10.0.0.50]", "a,b", `x"y`} {
		if target, err := (login{host: host}).target(twoNodeFacts()); err == nil {
			t.Errorf("%q gives %+v", host, target)
		}
	}
}
