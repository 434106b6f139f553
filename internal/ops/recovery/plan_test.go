package recovery

import (
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/node"
)

func TestDecideRecover(t *testing.T) {
	eligible := recoverObservation{
		self: "n2", clusterID: "c1", dataNodes: []string{"n1", "n2"},
		commits: node.CommitCoverage{Complete: true, Text: "it has all"}, inSnapshot: true,
	}
	local, foreign := &api.SnapshotInfo{ClusterID: "c1", Cluster: "main"}, &api.SnapshotInfo{ClusterID: "c2", Cluster: "other"}
	newer := &api.SnapshotInfo{File: "new.snap", ClusterID: "c1", At: time.Unix(10, 0)}
	for _, tc := range []struct {
		name   string
		change func(*recoverObservation)
		want   string // part of the refusal; "" = none
	}{
		{"the survivor with everything", func(*recoverObservation) {}, ""},
		{"a witness", func(o *recoverObservation) { o.witness = true }, "n1, n2"},
		{"a node that was replaced", func(o *recoverObservation) { o.outOfService = "of the past" }, "of the past"},
		{"its disk was put back", func(o *recoverObservation) {
			o.outOfService, o.diskRolledBack, o.commits = "put back", true, node.CommitCoverage{Text: "it lacks some"}
		}, "put back"},
		{"every disk was put back, and that is accepted", func(o *recoverObservation) {
			o.outOfService, o.diskRolledBack, o.commits, o.req.AllowDataLoss =
				"put back", true, node.CommitCoverage{Text: "it lacks some"}, true
		}, ""},
		{"a node that was replaced, whatever is accepted", func(o *recoverObservation) {
			o.outOfService, o.req.AllowDataLoss = "of the past", true
		}, "of the past"},
		{"a replaced node needs its own flag", func(o *recoverObservation) {
			o.outOfService, o.replaced, o.req.AllowDataLoss = "of the past", true, true
		}, "--overrule"},
		{"a replaced node overrules", func(o *recoverObservation) {
			o.outOfService, o.replaced, o.req.Repository.Overrule = "of the past", true, true
		}, ""},
		{"a removed node cannot", func(o *recoverObservation) { o.outOfService, o.req.Repository.Overrule = "removed", true }, "removed"},
		{"a detached copy loses nothing", func(o *recoverObservation) { o.commits.Complete, o.req.Detach = false, true }, ""},
		{"a detached takeover", func(o *recoverObservation) { o.req.Repository.TakeOver, o.req.Detach = true, true }, "omit"},
		{"no data and no backup", func(o *recoverObservation) { o.databaseProblem, o.req.AllowDataLoss = "none", true }, "none"},
		{"only a backup", func(o *recoverObservation) { o.databaseProblem, o.repository.archive = "none", "17-1" }, "--allow-data-loss"},
		{"only a backup, and that is accepted", func(o *recoverObservation) {
			o.databaseProblem, o.repository.archive, o.req.AllowDataLoss = "none", "17-1", true
		}, ""},
		{"a majority", func(o *recoverObservation) { o.quorum = true }, "nothing to recover"},
		{"another member answers", func(o *recoverObservation) { o.reachable = []string{"n1 answers on 10.0.0.1:2380 (etcd)"} },
			"n1 answers on 10.0.0.1:2380"},
		{"its etcd is damaged", func(o *recoverObservation) { o.etcdProblem = "damaged" }, "restore a snapshot"},
		{"it has no copy of the data", func(o *recoverObservation) { o.databaseProblem = "no database here" }, "no database here"},
		{"it may lack commits", func(o *recoverObservation) { o.commits = node.CommitCoverage{Text: "it may lack some"} },
			"it may lack some. To continue anyway and accept the loss of commits: --allow-data-loss"},
		{"it may lack commits, and that is accepted", func(o *recoverObservation) {
			o.commits, o.req.AllowDataLoss = node.CommitCoverage{Text: "it may lack some"}, true
		}, ""},
		{"acceptance of loss does not pass by another member", func(o *recoverObservation) {
			o.reachable, o.req.AllowDataLoss = []string{"n1 answers"}, true
		}, "n1 answers"},
		{"acceptance of loss does not pass by a majority",
			func(o *recoverObservation) { o.quorum, o.req.AllowDataLoss = true, true }, "nothing to recover"},
		{"a snapshot", func(o *recoverObservation) { o.snapshot = local }, ""},
		{"a snapshot, over a node that is alone with its majority", func(o *recoverObservation) { o.snapshot, o.quorum = local, true }, ""},
		{"a snapshot, in place of a damaged etcd", func(o *recoverObservation) { o.snapshot, o.etcdProblem = local, "damaged" }, ""},
		{"a snapshot, and another member answers",
			func(o *recoverObservation) { o.snapshot, o.reachable = local, []string{"n1 answers"} }, "n1 answers"},
		{"a snapshot of another cluster", func(o *recoverObservation) { o.snapshot = foreign }, "of cluster other (c2)"},
		{"a snapshot from before this node joined", func(o *recoverObservation) { o.snapshot, o.inSnapshot = local, false },
			"n2 is not on the snapshot's member list"},
		{"an older snapshot", func(o *recoverObservation) { o.snapshot, o.newer = local, newer }, "new.snap"},
		{"an older snapshot, as asked for", func(o *recoverObservation) { o.snapshot, o.newer, o.req.Older = local, newer, true }, ""},
		{"a snapshot on a node that may lack commits", func(o *recoverObservation) {
			o.snapshot, o.commits = local, node.CommitCoverage{Text: "it may lack some"}
		}, "--allow-data-loss"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			o := eligible
			tc.change(&o)
			got := decideRecover(o)
			if (tc.want == "") != (got == "") || !strings.Contains(got, tc.want) {
				t.Errorf("refusal is %q, want %q", got, tc.want)
			}
		})
	}
}

func TestPrunable(t *testing.T) {
	var all []api.SnapshotInfo
	add := func(n int, reason, damaged string) {
		for i := range n {
			all = append(all, api.SnapshotInfo{File: reason + string(rune('a'+i)), Reason: reason, Damaged: damaged})
		}
	}
	add(9, "daily", "")
	add(8, "manual", "")
	add(4, "before-member-remove", "")
	add(4, "before-rotate-ca", "")
	add(1, "daily-x", "damaged")
	got := strings.Join(prunable(all), " ")
	if want := "dailyh dailyi before-rotate-cad"; got != want {
		t.Errorf("pruned %q, want %q", got, want)
	}
}

// A repeated restore must not prefer the state that the first attempt replaced.
func TestNewerSnapshot(t *testing.T) {
	at := func(second int64, reason string) api.SnapshotInfo {
		return api.SnapshotInfo{File: reason, ClusterID: "ID", At: time.Unix(second, 0), Reason: reason}
	}
	chosen, replaced := at(1, reasonDaily), at(3, reasonBefore+"-snapshot-restore")
	if got := newerSnapshot(chosen, []api.SnapshotInfo{replaced, chosen}); got != nil {
		t.Errorf("the state that was given up is taken for newer: %+v", got)
	}
	if got := newerSnapshot(chosen, []api.SnapshotInfo{replaced, at(2, reasonManual), chosen}); got == nil || got.File != reasonManual {
		t.Errorf("the newer one is %+v", got)
	}
}

func TestIsDailyDue(t *testing.T) {
	now := time.Unix(1_000_000, 0)
	for name, tc := range map[string]struct {
		all  []api.SnapshotInfo
		want bool
	}{
		"none":                {nil, true},
		"one of today":        {[]api.SnapshotInfo{{Reason: "daily", At: now.Add(-time.Hour)}}, false},
		"one of yesterday":    {[]api.SnapshotInfo{{Reason: "daily", At: now.Add(-25 * time.Hour)}}, true},
		"another kind":        {[]api.SnapshotInfo{{Reason: "manual", At: now.Add(-time.Hour)}}, true},
		"a damaged one":       {[]api.SnapshotInfo{{Reason: "daily", Damaged: "yes", At: now.Add(-time.Hour)}}, true},
		"the clock went back": {[]api.SnapshotInfo{{Reason: "daily", At: now.Add(48 * time.Hour)}}, true},
		"the newest is enough": {[]api.SnapshotInfo{{Reason: "daily", At: now.Add(-time.Hour)},
			{Reason: "daily", At: now.Add(-30 * time.Hour)}}, false},
	} {
		t.Run(name, func(t *testing.T) {
			if got := isDailyDue(tc.all, now); got != tc.want {
				t.Errorf("got %t", got)
			}
		})
	}
}
