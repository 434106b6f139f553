package take

import (
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/model/clocks"
	"pgha/internal/model/cluster"
	"pgha/internal/ops/backup/dates"
	"pgha/internal/ops/backup/settings"
	"pgha/internal/ops/switchover"
	"pgha/tests/kit/backuptest"
	"pgha/tests/kit/errtest"
)

// healthyPair returns a primary n1, a synchronous replica n2 and a witness, with backups on.
func healthyPair() observation {
	data := func(name, role string) switchover.Member {
		return switchover.Member{MemberStatus: api.MemberStatus{Name: name, Role: cluster.RoleData, Reachable: true,
			Postgres: role, Sync: role == api.Replica}, Streaming: role == api.Replica}
	}
	return observation{
		Observation: switchover.Observation{Leader: "n1", Members: []switchover.Member{
			data("n1", api.Primary), data("n2", api.Replica),
			{MemberStatus: api.MemberStatus{Name: "w", Role: cluster.RoleWitness, Reachable: true}},
		}},
		nodes: map[string]State{"n1": {On: true, AsksPrimary: true}, "n2": {On: true, AsksPrimary: true}},
	}
}

func TestDecideNode(t *testing.T) {
	for name, tc := range map[string]struct {
		change  func(*observation)
		from    string
		want    string
		wantErr string
	}{
		"a replica in sync":                  {want: "n2"},
		"the primary, if one says so":        {from: settings.FromPrimary, want: "n1"},
		"a replica that lags":                {change: func(o *observation) { o.Members[1].Sync = false }, want: "n1"},
		"a replica that need not be in sync": {change: func(o *observation) { o.Members[1].Sync, o.Async = false, true }, want: "n2"},
		"a replica that does not stream":     {change: func(o *observation) { o.Members[1].Streaming = false }, want: "n1"},
		"a replica that reaches no primary":  {change: func(o *observation) { o.nodes["n2"] = State{On: true} }, want: "n1"},
		"a replica without a store":          {change: func(o *observation) { o.nodes["n2"] = State{} }, want: "n1"},
		"a replica that is away":             {change: func(o *observation) { delete(o.nodes, "n2") }, want: "n1"},
		"a damaged replica":                  {change: func(o *observation) { o.Members[1].Data.Reported = "a page" }, want: "n1"},
		"a damaged primary, despite the setting": {change: func(o *observation) { o.Members[0].Data.Reported = "a page" },
			from: settings.FromPrimary, want: "n2"},
		"a replica in maintenance": {change: func(o *observation) { o.Members[1].Maintenance = &cluster.Maintenance{} },
			want: "n1"},
		"the cluster is put back": {change: func(o *observation) {
			o.Leader, o.restoring = "", &api.Restoring{What: "the restore to latest"}
		}, wantErr: "the restore to latest has not finished"},
		"no primary":                     {change: func(o *observation) { o.Leader = "" }, wantErr: "no primary"},
		"a primary that does not answer": {change: func(o *observation) { delete(o.nodes, "n1") }, wantErr: "n1 does not report"},
		"backups are off":                {change: func(o *observation) { o.nodes["n1"] = State{} }, wantErr: "off"},
		"one runs": {change: func(o *observation) { o.nodes["n2"] = State{On: true, Running: true} },
			wantErr: "already running on n2"},
	} {
		o := healthyPair()
		if tc.change != nil {
			tc.change(&o)
		}
		got, err := decideNode(o, tc.from)
		errtest.Check(t, name, err, tc.wantErr)
		if got != tc.want {
			t.Errorf("%s: %q makes it, want %q", name, got, tc.want)
		}
	}
}

func TestWrongClockDatesNoBackup(t *testing.T) {
	for _, tc := range []struct {
		name          string
		days          map[string]int
		node, wantErr string
	}{
		{"the witness is wrong", map[string]int{"n1": 1, "n2": 1, "w": 21}, "n2", ""},
		{"the primary is wrong", map[string]int{"n1": 21, "n2": 1, "w": 1}, "n2", "clock of n1 is wrong by 20 days"},
		{"the replica is wrong", map[string]int{"n1": 21, "n2": 1, "w": 21}, "n1", "clock of n2 is wrong by 20 days"},
		{"two differ", map[string]int{"n1": 1, "n2": 21}, "n2", ""},
	} {
		o := healthyPair()
		o.clocks = clocks.Survey{Members: 3, Times: map[string]time.Time{}}
		for name, n := range tc.days {
			o.clocks.Times[name] = backuptest.OnDay(n)
		}
		errtest.Check(t, tc.name, dates.CheckClocks(o.clocks, "n2", "n1"), tc.wantErr)
		if got, err := decideNode(o, ""); got != tc.node {
			t.Errorf("%s: %q takes the backup: %v", tc.name, got, err)
		}
	}
}
