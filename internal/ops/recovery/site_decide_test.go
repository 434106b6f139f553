package recovery

import (
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/gate"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/pg/pgbackrest"
)

func TestDecideMove(t *testing.T) {
	type o = moveObservation
	report := func(o *o, name string, change func(*api.Report)) {
		r := o.reports[name]
		change(&r)
		o.reports[name] = r
	}
	servedLast := func(o *o) { o.allowLoss, o.commits = false, gate.Commits{Last: "r1", Standbys: []string{"r2"}} }
	for _, c := range []struct {
		name   string
		lost   bool // the first site does not answer, and the operator accepts the loss
		change func(*o)
		want   string
	}{
		{"planned", false, func(*o) {}, ""},
		{"repeated after the switchover", false, func(o *o) { o.primary = "r1" }, ""},
		{"active already", false, func(o *o) { o.from = "west" }, "active already"},
		{"one site", false, func(o *o) { o.world.Members = o.world.Members[:3] }, "only one site"},
		{"removed", true, func(o *o) { o.outOfService = "removed" }, "removed"},
		{"silent witness", false, func(o *o) { delete(o.reports, "witness") }, "witness does not answer"},
		{"other version", false, func(o *o) { o.world.Members[1].Version = "v0.0.1" }, "pgha upgrade"},
		{"paused", false, func(o *o) { o.world.View.Paused = true }, "pgha resume"},
		{"maintenance", false, func(o *o) { o.self.Maintenance = &cluster.Maintenance{} }, "maintenance leave"},
		{"strict with a replica", false, func(o *o) { o.world.Settings.Strict = true }, ""},
		{"strict alone", false, func(o *o) { o.world.Settings.Strict, o.world.Members = true, o.world.Members[:4] }, "strict"},
		{"missing library", false, func(o *o) {
			report(o, "r1", func(r *api.Report) { r.Lacks = []api.Lack{{Fails: "lacks postgis"}} })
		}, "r1 lacks postgis"},
		{"restore", false, func(o *o) { o.world.Restoring = &api.Restoring{Serves: true} }, "has not finished"},
		{"major upgrade", false, func(o *o) { o.world.Major = &api.MajorUpgrade{Serves: true} }, "major upgrade"},
		{"forced", true, func(*o) {}, ""},
		{"forced without consent", true, func(o *o) { o.allowLoss, o.coverage.Complete = false, false }, "commits of any age"},
		{"loss as a time", true, func(o *o) {
			o.allowLoss = false
			report(o, "r1", func(r *api.Report) { r.RecoveryPoint = time.Date(2027, 3, 4, 14, 2, 11, 9e8, time.Local) })
		}, "before 2027-03-04 14:02:11"},
		{"forced during pg_upgrade", true, func(o *o) { o.world.Major = &api.MajorUpgrade{} }, "major upgrade"},
		{"no PostgreSQL", false, func(o *o) { o.reports["r1"] = api.Report{} }, "not a running replica"},
		{"booted without etcd", true, func(o *o) { clear(o.reports) }, ""},
		{"booted beside a running replica", true, func(o *o) { o.reports["r1"] = api.Report{} }, "running on r2"},
		{"unusable data", true, func(o *o) { o.reports, o.databaseProblem = nil, "cannot start" }, "cannot start"},
		{"surviving data node", true, func(o *o) { o.signsOfLife = []string{"n2 answers"} }, "n2 answers"},
		{"surviving witness", true, func(o *o) { o.reports["witness"] = api.Report{} }, ""},
		{"witness with a quorum", true, func(o *o) { o.reports["witness"] = api.Report{Etcd: api.EtcdReport{HasLeader: true}} }, "quorum"},
		{"unreachable primary with a quorum", true, func(o *o) { o.quorum, o.primary = true, "n1" }, "quorum"},
		{"a learner remembers its leader", true, func(o *o) {
			report(o, "r2", func(r *api.Report) { r.Etcd = api.EtcdReport{HasLeader: true, Learner: true} })
		}, ""},
		{"target of a move is lost", true, func(o *o) { o.quorum, o.world.Settings.Site = true, "west" }, ""},
		{"the last primary", true, servedLast, ""},
		{"the last primary, behind its archive", true, func(o *o) {
			servedLast(o)
			o.repository.newer = pgbackrest.Continuation{Timeline: 2, Files: 1}
		}, "the archive has newer commits"},
		{"the last primary, without its repository", true, func(o *o) {
			servedLast(o)
			o.repository.problem = "no answer"
		}, "could not be checked"},
		{"the last primary, with lost WAL", true, func(o *o) {
			servedLast(o)
			o.coverage = node.CommitCoverage{Text: "its WAL ends early"}
		}, "its WAL ends early"},
		{"an archived file is unreadable", true, func(o *o) { o.repository.fetchProblem = "no answer" }, "--no-replay"},
		{"the last primary, with a successor", true, func(o *o) {
			o.allowLoss, o.commits = false, gate.Commits{Last: "r1", Standbys: []string{"n1"}}
		}, "If a node of site main has taken over since"},
		{"the first site is behind", true, func(o *o) {
			o.signsOfLife, o.hasNewestData = []string{"n1 answers"}, true
		}, "systemctl stop pgha"},
		{"unfinished rewind", false, func(o *o) { o.reports["r1"], o.databaseProblem = api.Report{}, "cannot start" }, "ends without help"},
		{"a member runs the release", true, func(o *o) { o.world.Members[2].Version = "v0.2.0-1855-g6448e0e6" }, "pgha recover quorum"},
		{"neighbour has more WAL", true, func(o *o) { report(o, "r2", func(r *api.Report) { r.Postgres.LSN++ }) }, "run the command there"},
	} {
		t.Run(c.name, func(t *testing.T) {
			obs := o{from: "main", reports: map[string]api.Report{}, allowLoss: c.lost, coverage: node.CommitCoverage{Complete: true}}
			for _, m := range []cluster.Member{{Name: "n1"}, {Name: "n2"}, {Name: "witness"},
				{Name: "r1", Site: "west"}, {Name: "r2", Site: "west"}} {
				m.Role, m.Version = cluster.RoleData, api.Version
				if obs.world.Members = append(obs.world.Members, m); m.Site != "" || !c.lost {
					obs.reports[m.Name] = api.Report{Postgres: api.PostgresReport{Role: api.Replica, LSN: 100}}
				}
			}
			if obs.self = obs.world.Members[3]; !c.lost {
				obs.quorum, obs.primary = true, "n1"
			}
			c.change(&obs)
			if got := decideMove(obs); !strings.Contains(got, c.want) || c.want == "" && got != "" {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}
