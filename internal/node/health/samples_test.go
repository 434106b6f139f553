package health

import (
	"encoding/json"
	"flag"
	"net/netip"
	"os"
	"testing"

	"github.com/google/go-cmp/cmp"

	"pgha/api"
	"pgha/supervisor"
	"pgha/tests/kit/must"
)

// samplesFile has the statuses from which the tests of cmd/pgha draw their screens.
const samplesFile = "testdata/statuses.json"

var updateSamples = flag.Bool("update", false, "rewrite "+samplesFile)

func loseMembers(o *observation, indexes ...int) {
	for _, i := range indexes {
		m := &o.members[i]
		m.Reachable, m.Postgres, m.State, m.Sync, m.Children = false, "", "", false, nil
	}
}

// samples are the states of the first week, and common incidents.
var samples = map[string]func(*observation){
	"healthy":   func(*observation) {},
	"one-host":  func(o *observation) { o.members = o.members[:1] },
	"two-hosts": func(o *observation) { o.members[1].Etcd, o.members = api.EtcdLearner, o.members[:2] },

	"replica-lost": func(o *observation) { loseMembers(o, 1) },
	"witness-lost": func(o *observation) { loseMembers(o, 2) },
	"primary-lost": func(o *observation) {
		loseMembers(o, 0)
		o.self, o.leader, o.unreachableLeader = "n2", "", "n1"
	},
	"primary-lost-replica-behind": func(o *observation) {
		loseMembers(o, 0)
		o.self, o.leader, o.members[1].Sync = "n2", "", false
	},
	"two-hosts-lost": func(o *observation) {
		loseMembers(o, 1, 2)
		o.quorum = false
	},
	"replica-cannot-follow": func(o *observation) { o.members[1].Sync, o.members[1].Astray = false, "its WAL is gone" },
	"failover-paused":       func(o *observation) { o.paused = true },
	"etcd-data-lost": func(o *observation) {
		m := &o.members[1]
		m.Postgres, m.State, m.Sync, m.OutOfService = "", "stopped", false, api.CodeEtcdDataLost
	},
	"package-missing": func(o *observation) {
		const command = "apt-get install --reinstall -y python3-psycopg2"
		c := api.CodeProcessStart.New("Patroni cannot start, because the package python3-psycopg2 is not installed", command)
		c.Command = command
		o.self, o.reported = "n2", api.Conditions{c.On("n2").ShownAs("n2: " + c.String())}
		o.members[1].Postgres, o.members[1].State, o.members[1].Sync = "", "stopped", false
	},
	"data-directory-broken": func(o *observation) {
		o.members[0].DataDir = api.DataDir{State: api.DataDirBroken, Path: "/var/lib/pgha/postgres/17/data", Lacks: "pg_wal", Blocked: true}
	},
}

func TestSamples(t *testing.T) {
	statuses := map[string]api.Status{}
	for name, change := range samples {
		o := healthyObservation()
		for i := range o.members {
			o.members[i].Addr = netip.AddrFrom4([4]byte{10, 0, 0, byte(11 + i)})
			o.members[i].API = netip.AddrPortFrom(o.members[i].Addr, 8432).String()
		}
		for i := range 2 {
			o.members[i].Children = []api.ChildReport{{Name: api.PartHAProxy, State: supervisor.Running.String()}}
		}
		change(&o)
		statuses[name] = withVerdict(api.Status{Cluster: "main", SeenBy: o.self}, o, nil)
	}
	got, err := json.MarshalIndent(statuses, "", " ")
	must.Succeed(t, err)
	if *updateSamples {
		must.Succeed(t, os.WriteFile(samplesFile, got, 0o644))
	}
	want, err := os.ReadFile(samplesFile)
	must.Succeed(t, err)
	if diff := cmp.Diff(string(want), string(got)); diff != "" {
		t.Errorf("if this change is right, run go test -p 1 ./internal/node/health ./cmd/pgha -update, and read the screens:\n%s", diff)
	}
}
