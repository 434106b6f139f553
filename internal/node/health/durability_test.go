package health

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"pgha/api"
	"pgha/internal/pg/postgres"
)

func TestDurabilityFollowsEvidence(t *testing.T) {
	off := api.Danger{Name: "synchronous_commit", Value: "off", Harm: "HARM", Commits: true}
	role := off
	role.Whose = "role batch"
	const intact = "synchronous: every acknowledged commit is on n1 and n2"
	for _, tc := range []struct {
		name   string
		change func(o *observation, n1, n2 *api.Evidence)
		health api.Health
		holds  bool
		text   string
		weak   []string
	}{
		{"as promised", func(*observation, *api.Evidence, *api.Evidence) {}, api.Healthy, true, intact, nil},
		{"not looked at yet", func(_ *observation, n1, _ *api.Evidence) { n1.Looked = false }, api.Degraded, false,
			"not known yet: checking the settings of PostgreSQL on n1 for durability", nil},
		{"a replica not looked at yet", func(_ *observation, _, n2 *api.Evidence) { n2.Looked = false }, api.Healthy, true, intact, nil},
		{"an earlier pgha, which does not look", func(o *observation, _, _ *api.Evidence) { o.evidence["n1"] = nil },
			api.Healthy, true, intact, nil},
		{"commits wait for nobody", func(_ *observation, n1, _ *api.Evidence) { n1.Standbys = "" }, api.Degraded, false,
			"synchronous, but no replica is in sync now: commits are on n1 alone", nil},
		{"acknowledged early", func(_ *observation, n1, _ *api.Evidence) { n1.Dangers = []api.Danger{off} }, api.Degraded, false,
			"synchronous, but synchronous_commit=off on n1: HARM", []string{"synchronous_commit=off"}},
		{"a replica's disk", func(_ *observation, _, n2 *api.Evidence) {
			n2.Dangers = []api.Danger{{Name: "fsync", Value: "off", Harm: "HARM", Commits: true}}
		}, api.Degraded, false, "synchronous, but fsync=off on n2: HARM", []string{"fsync=off"}},
		{"some commits", func(_ *observation, n1, _ *api.Evidence) { n1.Dangers = []api.Danger{role} }, api.Degraded, false,
			intact + ", except those of role batch (synchronous_commit=off)", []string{"synchronous_commit=off for role batch"}},
		{"no commits", func(_ *observation, n1, _ *api.Evidence) {
			n1.Dangers = []api.Danger{{Name: "log_directory", Value: "x"}}
		}, api.Healthy, true, intact, nil},
		{"an unlogged table", func(o *observation, _, _ *api.Evidence) {
			o.unlogged = postgres.UnloggedTables{Count: 1, Names: []string{"app.public.cache"}}
		}, api.Healthy, true, intact + "; 1 unlogged table is emptied by every failover or switchover: app.public.cache", nil},
		{"many unlogged tables", func(o *observation, _, _ *api.Evidence) {
			o.unlogged = postgres.UnloggedTables{Count: 9, Names: []string{"a.public.x", "b.public.x"}}
		}, api.Healthy, true, intact + "; 9 unlogged tables are emptied by every failover or switchover: a.public.x, b.public.x, …", nil},
		{"asynchronous", func(o *observation, n1, _ *api.Evidence) { o.async, n1.Dangers = true, []api.Danger{role} }, api.Degraded, false,
			"asynchronous: the loss of the primary would lose the commits that no replica has received (now 0 B), and a crash may lose commits of role batch (synchronous_commit=off)",
			[]string{"synchronous_commit=off for role batch"}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			o := healthyObservation()
			n1, n2 := &api.Evidence{Looked: true, Standbys: `"n2"`}, &api.Evidence{Looked: true}
			o.evidence = map[string]*api.Evidence{"n1": n1, "n2": n2}
			tc.change(&o, n1, n2)
			reports := map[string]api.Report{}
			for name, e := range o.evidence {
				reports[name] = api.Report{Unlogged: o.unlogged, Postgres: api.PostgresReport{Evidence: e}}
			}
			o.applyEvidence(reports)
			v := assess(o)
			if v.health != tc.health || v.durability.Holds != tc.holds || v.durability.Text != tc.text {
				t.Errorf("%s, %+v; want %s, %v, %q", v.health, v.durability, tc.health, tc.holds, tc.text)
			}
			var weak []string
			for _, d := range v.durability.Weakened {
				weak = append(weak, d.Short())
			}
			if diff := cmp.Diff(tc.weak, weak); diff != "" {
				t.Error(diff)
			}
		})
	}
}

func TestMissingDataIsReportedWhileOldVersionIsKept(t *testing.T) {
	for name, tc := range map[string]struct {
		upgrade  *api.MajorUpgrade
		reported bool
	}{
		"no upgrade":           {nil, true},
		"pg_upgrade runs":      {&api.MajorUpgrade{}, false},
		"the old data is kept": {&api.MajorUpgrade{Serves: true, Done: true}, true},
	} {
		o := healthyObservation()
		o.leader, o.major = "", tc.upgrade
		for i := range o.members {
			o.members[i].DataDir.State = api.DataDirMissing
		}
		if got := replicationDurability(o).Text; (got == "no node that answers has the data") != tc.reported {
			t.Errorf("%s: %s", name, got)
		}
	}
}
