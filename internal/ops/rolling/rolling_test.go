package rolling

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/internal/ops/switchover"
	"pgha/internal/pg/patroni"
)

// checkError checks that err contains wantErr, or is nil if wantErr is "".
func checkError(t *testing.T, name string, err error, wantErr string) {
	t.Helper()
	if wantErr == "" && err != nil || wantErr != "" && (err == nil || !strings.Contains(err.Error(), wantErr)) {
		t.Errorf("%s: error is %v, want one that says %q", name, err, wantErr)
	}
}

func TestDecideReinit(t *testing.T) {
	for name, tc := range map[string]struct {
		change  func(*switchover.Observation)
		name    string
		wantErr string
	}{
		"a replica": {name: "n2"},
		"a replica that is down": {name: "n2",
			change: func(o *switchover.Observation) { o.Members[1].Postgres, o.Members[1].Streaming = "", false }},
		"the primary":     {name: "n1", wantErr: "switch over first with pgha switchover"},
		"a witness":       {name: "w", wantErr: "is a witness"},
		"an unknown node": {name: "n9", wantErr: "the cluster has n1, n2, w"},
		"the last copy":   {name: "n2", change: func(o *switchover.Observation) { o.Leader = "" }, wantErr: "may have the last copy"},
		"a silent pgha": {name: "n2", change: func(o *switchover.Observation) { o.Members[1].Reachable = false },
			wantErr: "does not answer"},
		"paused": {name: "n2", change: func(o *switchover.Observation) { o.Paused = true }, wantErr: "pgha resume"},
		"a switchover under way": {name: "n2",
			change: func(o *switchover.Observation) { o.PendingRequest = "a switchover" }, wantErr: "wait"},
	} {
		o := switchover.Observation{Leader: "n1", Members: healthyMembers()}
		if tc.change != nil {
			tc.change(&o)
		}
		checkError(t, name, decideReinit(o, tc.name), tc.wantErr)
	}
}

func TestProgressThrottle(t *testing.T) {
	start := time.Now()
	c := progressThrottle{at: start}
	const total = 1000
	var reported []int64
	for _, sample := range []struct {
		after time.Duration
		done  int64
	}{{1, 100}, {3, 100}, {4, 150}, {6, 100}, {6, 160}, {6, 170}, {9, 171}, {36, 172}, {60, 172}} {
		if c.allow(start.Add(sample.after*time.Second), sample.done, total) {
			reported = append(reported, sample.done)
		}
	}
	// Nothing within 3 s, then gains of 2%, and any gain after 30 s.
	if d := cmp.Diff([]int64{100, 160, 172}, reported); d != "" {
		t.Errorf("words about a copy (-want +got):\n%s", d)
	}
}

func TestDecideUpgradePostgres(t *testing.T) {
	pg := func(name string, major int, pkg, installed, available string) api.PackagesReport {
		return api.PackagesReport{Node: name, Major: major,
			Packages: []api.PackageVersion{{Part: api.PartPostgres, Package: pkg, Installed: installed, Available: available}}}
	}
	for name, tc := range map[string]struct {
		nodes      []api.PackagesReport
		noDownload bool
		wantErr    string
	}{
		"a new minor version": {nodes: []api.PackagesReport{pg("n1", 15, "postgresql-15", "15.14-1", "15.15-1"),
			pg("n2", 15, "postgresql-15", "15.15-1", "15.15-1")}},
		"apt knows none": {nodes: []api.PackagesReport{pg("n1", 15, "postgresql-15", "15.14-1", "")}},
		"another major": {nodes: []api.PackagesReport{pg("n1", 15, "postgresql-15", "15.14-1", "16.1-1")},
			wantErr: "this command upgrades minor versions only"},
		"with an epoch": {nodes: []api.PackagesReport{pg("n1", 15, "postgresql-15", "15.14-1", "1:17.1-1")},
			wantErr: "this command upgrades minor versions only"},
		"two majors": {nodes: []api.PackagesReport{pg("n1", 15, "postgresql-15", "15.14-1", ""),
			pg("n2", 17, "postgresql-17", "17.1-1", "")}, wantErr: "n1 has PostgreSQL 15 and n2 has 17"},
		"on disk already": {nodes: []api.PackagesReport{pg("n1", 15, "postgresql-15", "16.0-1", "")},
			noDownload: true, wantErr: "its data is of PostgreSQL 15"},
		"no package":          {nodes: []api.PackagesReport{pg("n1", 15, "", "", "")}, wantErr: "--no-download"},
		"no package, on disk": {nodes: []api.PackagesReport{pg("n1", 15, "", "", "")}, noDownload: true},
	} {
		checkError(t, name, decideUpgradePostgres(tc.nodes, tc.noDownload), tc.wantErr)
	}
}

func TestDecideMaintenance(t *testing.T) {
	inMaintenance := &cluster.Maintenance{By: "root@n1"}
	errNoSuccessor := cluster.Errorf(cluster.CodeConflict, "no replica can take over")
	for _, c := range []struct {
		name    string
		change  func(*maintenanceObservation)
		want    maintenanceAction
		wantErr string
	}{
		{"a replica", func(*maintenanceObservation) {}, maintenanceMark, ""},
		{"a witness", func(o *maintenanceObservation) { o.node = "w" }, maintenanceMark, ""},
		{"unknown", func(o *maintenanceObservation) { o.node = "n9" }, "", "no node"},
		{"the primary", func(o *maintenanceObservation) { o.node = "n1" }, maintenanceSwitchover, ""},
		{"the primary without a successor",
			func(o *maintenanceObservation) { o.node, o.switchoverErr = "n1", errNoSuccessor }, "", "--force"},
		{"forced", func(o *maintenanceObservation) { o.node, o.switchoverErr, o.force = "n1", errNoSuccessor, true },
			maintenanceKeepPrimary, ""},
		{"forced without need", func(o *maintenanceObservation) { o.node, o.force = "n1", true }, maintenanceSwitchover, ""},
		{"again", func(o *maintenanceObservation) { o.members[1].Maintenance = inMaintenance }, "", ""},
		{"another is", func(o *maintenanceObservation) { o.members[2].Maintenance = inMaintenance }, "", "w is in maintenance already"},
		{"both data nodes, forced", func(o *maintenanceObservation) {
			o.node, o.force, o.members[1].Maintenance = "n1", true, inMaintenance
		}, "", "n2 is in maintenance already"},
		{"out", func(o *maintenanceObservation) { o.leave, o.members[1].Maintenance = true, inMaintenance }, maintenanceUnmark, ""},
		{"out, again", func(o *maintenanceObservation) { o.leave = true }, "", ""},
		{"out, unknown", func(o *maintenanceObservation) { o.leave, o.node = true, "n9" }, "", "no node"},
		{"without a primary", func(o *maintenanceObservation) { o.leader = "" }, maintenanceMark, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			o := maintenanceObservation{node: "n2", leader: "n1", members: healthyMembers()}
			c.change(&o)
			got, err := decideMaintenance(o)
			checkRefusal(t, err, c.wantErr)
			if got != c.want {
				t.Errorf("%q, want %q", got, c.want)
			}
		})
	}
}

// healthyMembers returns a primary n1, a synchronous replica n2 and a witness.
func healthyMembers() []switchover.Member {
	return []switchover.Member{
		{MemberStatus: api.MemberStatus{Name: "n1", Role: cluster.RoleData, Reachable: true, Postgres: api.Primary, Timeline: 3}},
		{MemberStatus: api.MemberStatus{Name: "n2", Role: cluster.RoleData, Reachable: true,
			Postgres: api.Replica, Timeline: 3, Sync: true}, Streaming: true},
		{MemberStatus: api.MemberStatus{Name: "w", Role: cluster.RoleWitness, Reachable: true}},
	}
}

// checkRefusal checks that err is a refusal containing wantErr, or nil if wantErr is "".
func checkRefusal(t *testing.T, err error, wantErr string) {
	t.Helper()
	var refusal *cluster.Error
	switch {
	case wantErr == "" && err == nil:
	case wantErr == "" || !errors.As(err, &refusal) || !strings.Contains(err.Error(), wantErr):
		t.Errorf("error %v, want a refusal with %q", err, wantErr)
	}
}

// A node can leave maintenance even if the primary is lost and etcd cannot name it.
func TestLeaveMaintenanceWithoutPrimary(t *testing.T) {
	n := node.New(config.Paths{}, config.File{Name: "n2"}, config.State{}, slog.New(slog.DiscardHandler), node.Deps{})
	n.SetWorld(node.World{Members: []cluster.Member{{Name: "n1"}, {Name: "n2", Maintenance: &cluster.Maintenance{}}}})
	req := api.MaintenanceRequest{Leave: true}
	if action, _, err := evaluateMaintenance(t.Context(), n, &req); err != nil || action != maintenanceUnmark || req.Node != "n2" {
		t.Errorf("%q, %v", action, err)
	}
	for _, tc := range []struct {
		name      string
		leader    string
		sync      []string
		reachable bool
		want      string
	}{
		{"in sync", "n1", []string{"n2"}, true, " and back in service"},
		{"not yet", "n1", nil, true, ""},
		{"the primary is lost", "n1", nil, false, ", and the primary n1 does not answer: pgha status"},
		{"its key too", "", nil, false, " and back in service"},
	} {
		v := patroni.ClusterView{Leader: tc.leader, Sync: patroni.SyncState{Standbys: tc.sync},
			Config: map[string]any{"synchronous_mode": true}}
		if got := inServiceText("n2", v, tc.reachable); got != tc.want {
			t.Errorf("%s: %q, want %q", tc.name, got, tc.want)
		}
	}
}

func TestDecideRejoin(t *testing.T) {
	const removed = "requested WAL segment 0000012D0000000000000005 has already been removed"
	for _, c := range []struct {
		astray       string
		own, primary int
		want         bool
	}{
		{removed, 1, 302, true},
		{removed, 0, 302, true},    // not yet consistent
		{removed, 302, 302, false}, // a slow link
		{removed, 1, 0, false},     // this node is no primary
		{"record with incorrect prev-link 0/5001238 at 0/6000028", 0, 302, true},
		{"", 1, 302, false},
		{"highest timeline 2 of the primary is behind recovery timeline 3", 1, 2, false},
	} {
		if got := decideRejoin(api.PostgresReport{Astray: c.astray, Timeline: c.own}, c.primary); got != c.want {
			t.Errorf("%+v: got %t", c, got)
		}
	}
}
