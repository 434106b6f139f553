package web

import (
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/ui/prose"
)

// testCommands is the part of the command line's tree that these tests mention.
var testCommands = []prose.Command{
	{Name: "backup", Subcommands: []prose.Command{{Name: "on"}, {Name: "now"}}},
	{Name: "config", Subcommands: []prose.Command{{Name: "set", RequiredArgs: 1}}},
	{Name: "db", Subcommands: []prose.Command{{Name: "drop", RequiredArgs: 1}}},
	{Name: "help", TakesAnyWord: true},
	{Name: "logs", Choices: []string{"patroni", "postgres"}},
	{Name: "maintenance", Subcommands: []prose.Command{{Name: "leave"}}},
	{Name: "operation", Subcommands: []prose.Command{{Name: "follow"}}},
	{Name: "recover", Subcommands: []prose.Command{{Name: "data"}, {Name: "quorum"}}},
	{Name: "token", Subcommands: []prose.Command{{Name: "create"}}},
	{Name: "doctor"}, {Name: "psql"}, {Name: "reinit", RequiredArgs: 1}, {Name: "reset"}, {Name: "resume"}, {Name: "status"}, {Name: "top"},
}

func TestSplitCommands(t *testing.T) {
	commands := prose.NewCommandFinder(testCommands).WithMembers([]api.MemberStatus{{Name: "n1"}, {Name: "n2"}})
	for text, want := range map[string]string{
		"bring back n1 (its pgha does not answer): start its host if that is down, then on it: systemctl start pgha": "bring back n1 (its pgha does not answer): start its host if that is down, then on it: [systemctl start pgha]",
		"n1: pg_hba: it refuses all clients: pgha config set 'hba-=hostssl all all all reject'":                      "n1: pg_hba: it refuses all clients: [pgha config set 'hba-=hostssl all all all reject']",
		`drop it: pgha psql --node n1 -c "SELECT pg_drop_replication_slot('old')"`:                                   `drop it: [pgha psql --node n1 -c "SELECT pg_drop_replication_slot('old')"]`,
		"when nobody needs it: rm -r /var/lib/pgha/postgres/15/data.aside-1":                                         "when nobody needs it: [rm -r /var/lib/pgha/postgres/15/data.aside-1]",
		"pgha config set 'and no end":                                               "[pgha config set] 'and no end",
		"automatic failover is off: add a witness (pgha token create --witness)":    "automatic failover is off: add a witness ([pgha token create --witness])",
		"automatic failover is paused: pgha resume when you are done":               "automatic failover is paused: [pgha resume] when you are done",
		"see why: pgha logs patroni on each data node":                              "see why: [pgha logs patroni] on each data node",
		"n2 is in maintenance since 12:00 (disk): pgha maintenance leave n2":        "n2 is in maintenance since 12:00 (disk): [pgha maintenance leave n2]",
		"bring back n1; if another node's pgha status still shows it, fix the link": "bring back n1; if another node's [pgha status] still shows it, fix the link",
		"pgha reset here, then pgha recover quorum on the data node":                "[pgha reset] here, then [pgha recover quorum] on the data node",
		"wait: a replica is promoted by itself":                                     "wait: a replica is promoted by itself",
		"pgha":                                                                      "pgha", "": "",
		"or: pgha config set strict=off":                  "or: [pgha config set strict=off]",
		"pgha top --node n1 --terminate 42 ends it":       "[pgha top --node n1 --terminate 42] ends it",
		"pgha status. Then go on":                         "[pgha status]. Then go on",
		"see pgha help status first":                      "see [pgha help status] first",
		"no off-site copy: pgha backup on STORE":          "no off-site copy: [pgha backup on STORE]",
		api.RepairCommand:                                 "[" + api.RepairCommand + "]",
		"follow it: pgha operation follow 7 shows it":     "follow it: [pgha operation follow 7] shows it",
		"pgha db drop app, since pgha db drop deletes it": "[pgha db drop app], since [pgha db drop] deletes it",
		"pgha status.":                                    "[pgha status].", "the pgha of n1 is old": "the pgha of n1 is old",
	} {
		var b strings.Builder
		for _, x := range commands.Split(text) {
			if x.Command {
				b.WriteString("[" + x.Text + "]")
			} else {
				b.WriteString(x.Text)
			}
		}
		if b.String() != want {
			t.Errorf("%q is read as %q", text, b.String())
		}
	}
}

func TestFormatSentence(t *testing.T) {
	for text, want := range map[string]string{
		"the loss of n1 is not covered": "The loss of n1 is not covered.", "there is no primary": "There is no primary.",
		"n1 is in maintenance": "n1 is in maintenance.", "etcd has no majority": "etcd has no majority.", "wait.": "Wait.", "": "",
	} {
		if got := formatSentence(text); got != want {
			t.Errorf("%q becomes %q", text, got)
		}
	}
}

func TestIsMemberOrigin(t *testing.T) {
	for origin, want := range map[string]bool{
		"https://10.0.0.12:8432": true, "https://n2:8432": true, "https://n2.db.example:8432": true, "https://10.0.0.99:8432": false,
		"https://10.0.0.12": false, "https://10.0.0.12:443": false, "http://10.0.0.12:8432": false,
		"https://evil.example:8432": false, "null": false, "": false, "https://[": false,
	} {
		if got := isMemberOrigin(healthy(), origin); got != want {
			t.Errorf("%q is a member's page: %v", origin, got)
		}
	}
}

func TestSummaryShowsRecentFailover(t *testing.T) {
	if got := buildSummary(healthy())[1]; got.Label != "Failover" || !strings.HasPrefix(got.Text, "Failed over from n2 to n1") {
		t.Errorf("the second line of the summary is %+v", got)
	}
}

func TestBuildSummary(t *testing.T) {
	backedUp := healthy()
	backedUp.Backups = &api.Backups{On: true, Store: "file:///mnt", Since: backedUp.At,
		LastFull: &api.Backup{}, Check: &api.RestoreCheck{Node: "n2", Problem: "x"}}
	for name, tc := range map[string]struct {
		s    api.Status
		want string
	}{
		"healthy":       {healthy(), "good Data: synchronous: every acknowledged commit is on n1 and n2"},
		"no primary":    {primaryDown(), "warn Data: synchronous; there is no primary now"},
		"one node left": {degraded(), "bad Data at risk: synchronous, but no replica is in sync now: commits are on n2 alone"},
		"a restore that failed": {backedUp, "good Data: synchronous: every acknowledged commit is on n1 and n2; " +
			"warn Backups: " + backedUp.Backups.Lines(backedUp.At)[0] + "; warn Restore check: " + backedUp.Backups.CheckText()},
		"a node that starts": {api.Status{Health: api.Unknown}, ""},
	} {
		if tc.s.Gate != nil {
			tc.s.Gate.Failovers = nil
		}
		var got []string
		for _, f := range buildSummary(tc.s) {
			got = append(got, f.Tone+" "+f.Label+": "+f.Text)
		}
		if strings.Join(got, "; ") != tc.want {
			t.Errorf("%s: %s", name, strings.Join(got, "; "))
		}
	}
}

// TestDiagramLayout checks that cards stay within the diagram and never overlap.
func TestDiagramLayout(t *testing.T) {
	for data := range 5 {
		for witnesses := range 3 {
			s := healthy()
			s.Members, s.Leader = nil, "a"
			for i := range data {
				s.Members = append(s.Members,
					api.MemberStatus{Name: string(rune('a' + i)), Role: cluster.RoleData, Reachable: i != 1, Postgres: "replica"})
			}
			for range witnesses {
				s.Members = append(s.Members, api.MemberStatus{Name: "w", Role: cluster.RoleWitness, Reachable: true})
			}
			for _, wide := range []bool{true, false} {
				p := buildDiagram(s, wide)
				if len(p.Cards) != data+witnesses || p.Led != (data > 0) {
					t.Errorf("%d data nodes and %d witnesses: %d cards, led %v", data, witnesses, len(p.Cards), p.Led)
				}
				for i, a := range p.Cards {
					if a.X < 0 || a.X+a.W > p.Width || a.Y < p.Clients.H || a.Y+a.H > p.Height {
						t.Errorf("%d data nodes and %d witnesses, %s: card %d is outside: %+v", data, witnesses, p.Class, i, a.box)
					}
					for _, b := range p.Cards[:i] {
						if a.X < b.X+b.W && b.X < a.X+a.W && a.Y < b.Y+b.H && b.Y < a.Y+a.H {
							t.Errorf("%d data nodes and %d witnesses, %s: %+v lies on %+v", data, witnesses, p.Class, a.box, b.box)
						}
					}
				}
			}
		}
	}
}

func TestLayoutPhases(t *testing.T) {
	got := layoutPhases([]string{"detect", "fence", "route"}, []time.Duration{time.Second, 0, 3 * time.Second})
	if len(got) != 2 || got[0].W != 250 || got[1].X != 250 || got[1].W != 750 || got[1].Text != "3.0 s" {
		t.Errorf("%+v", got)
	}
	if got := layoutPhases([]string{"route"}, []time.Duration{0}); len(got) != 0 {
		t.Errorf("of nothing: %+v", got)
	}
}

func TestChartData(t *testing.T) {
	samples := []api.Sample{{At: testTime, Commits: 3, Active: -1, LagBytes: 5, BeatMS: -1},
		{At: testTime.Add(5 * time.Second), Commits: -1, Active: -1, LagBytes: 0, BeatMS: -1}}
	var keys []string
	for _, c := range buildCharts(samples) {
		keys = append(keys, c.Key+" "+c.Now)
	}
	if got := strings.Join(keys, ", "); got != "commits –, lag 0 B" {
		t.Errorf("charts: %s", got)
	}
	d := buildChartData(samples, healthy().Gate)
	if len(d.Times) != 2 || len(d.Marks) != 2 || *d.Charts[0].Values[0] != 3 || d.Charts[0].Values[1] != nil {
		t.Errorf("%+v", d)
	}
	if buildCharts(nil) != nil {
		t.Error("there are charts of nothing")
	}
}

func TestChartDividesSessionsByWait(t *testing.T) {
	samples := []api.Sample{{Active: -1}, {Active: 15, Waits: api.Waits{CPU: 1, Disk: 2, Replica: 3, Other: 4, Lock: 5}}}
	var legend []string
	for i, part := range buildCharts(samples)[1].Parts {
		legend = append(legend, part.Title+" "+part.Now)
		if values := buildChartData(samples, nil).Charts[1].Parts[i].Values; values[0] != nil || *values[1] != float64(i+1) {
			t.Errorf("%s has the values %v and %v", part.Title, values[0], *values[1])
		}
	}
	if got := strings.Join(legend, ", "); got != "CPU 1, Disk 2, Replica 3, Other 4, Lock 5" {
		t.Errorf("legend: %s", got)
	}
}

func TestOverviewShowsUnreachableReplica(t *testing.T) {
	for _, down := range []bool{false, true} {
		s := healthy()
		replica := &s.Members[1]
		replica.Reachable = !down
		s.ReadWrite = []string{netip.AddrPortFrom(s.Members[0].Addr, 5432).String(), netip.AddrPortFrom(replica.Addr, 5432).String()}
		s.Backups = &api.Backups{On: true, Disks: []string{"n1", "n2"}}
		v := buildOverview(s, nil, nil, prose.NewCommandFinder(testCommands), s.At)
		if v.ReadWrite[0].Down || v.ReadWrite[1].Down != down {
			t.Errorf("down=%t: endpoints = %+v", down, v.ReadWrite)
		}
		if slices.Contains(v.Buttons, button{"switchover", "Switch over"}) == down {
			t.Errorf("down=%t: buttons = %+v", down, v.Buttons)
		}
		if got := voteText(*replica); (got == "voter (down)") != down {
			t.Errorf("down=%t: etcd role = %q", down, got)
		}
		if got := localBackupWarning(s); strings.Contains(got, "the copy on n2 is unreachable") != down {
			t.Errorf("down=%t: backup warning = %q", down, got)
		}
	}
}

func TestSummaryWarnsWithoutOffSiteBackup(t *testing.T) {
	for tone, disks := range map[string][]string{"good": nil, "warn": {"n1", "n2"}} {
		s := healthy()
		last := &api.Backup{Started: s.At, Ended: s.At}
		s.Backups = &api.Backups{On: true, Disks: disks, Since: s.At, KeyShown: s.At, Looked: s.At, LastFull: last, Last: last}
		items := buildSummary(s)
		got := items[slices.IndexFunc(items, func(i summaryItem) bool { return i.Label == "Backups" })]
		if got.Tone != tone || strings.Contains(got.Text, "no off-site copy") != (disks != nil) {
			t.Errorf("backups on disks %v = %+v, want tone %s", disks, got, tone)
		}
	}
}

func TestDiagramShowsWritePath(t *testing.T) {
	for want, change := range map[string]func(*api.Status){
		"Kernel bypass: skips HAProxy; ":          func(*api.Status) {},
		"HAProxy: routing to n1; Fencing: holds":  func(s *api.Status) { s.Bypass = false },
		"HAProxy: routing to n1; Fencing: fenced": func(s *api.Status) { s.Gate.Open = false },
		"HAProxy: routing to n1; ":                raise(api.CodeBypass.New("", "").On("n1")),
		"HAProxy: failed; ":                       func(s *api.Status) { s.Members[0].Children[1].State = "failed" },

		"Floating IP: 10.0.0.100; HAProxy: bypassed if possible; PgBouncer: transaction mode; Fencing": addPoolerAndFloating,
	} {
		s := healthy()
		s.Bypass = true
		change(&s)
		var got []string
		for _, r := range buildDiagram(s, true).Cards[0].Rows {
			got = append(got, r.Title+": "+r.Value)
		}
		if !strings.HasPrefix(strings.Join(got, "; "), want) {
			t.Errorf("the primary has %q, want %q first", got, want)
		}
		if r := proxyRow(s, s.Members[1]); r.Value != "routing to n1" {
			t.Errorf("the replica has %+v", r)
		}
	}
}

func addPoolerAndFloating(s *api.Status) {
	s.Pooler = "transaction"
	s.Floating = []api.Floating{{Address: netip.MustParseAddr("10.0.0.100"), Holder: "n1"}}
	for i := range 2 {
		s.Members[i].Children = append(s.Members[i].Children, api.ChildReport{Name: api.PartPooler, State: running})
	}
}

func TestSwitchoverPlanDescribesPooledSessions(t *testing.T) {
	s := healthy()
	addPoolerAndFloating(&s)
	if p, _ := planAction("switchover", s); !strings.Contains(p.Clients, "own address stay connected") {
		t.Errorf("the effect on clients is %q", p.Clients)
	}
}

func TestPassedDrillIsNoWarning(t *testing.T) {
	s := healthy()
	at := s.Gate.Failovers[0].At
	for tone, drill := range map[string]api.PassedDrill{
		"idle": {Started: at, Ended: at.Add(time.Minute)},
		"warn": {Started: at.Add(-time.Minute), Ended: at},
	} {
		s.PassedDrills = []api.PassedDrill{drill}
		if got := buildSummary(s)[1]; got.Tone != tone {
			t.Errorf("with the drill %+v, the failover is %+v", drill, got)
		}
	}
}

func TestDiagramNamesRoles(t *testing.T) {
	s := healthy()
	s.Members[2].Name = "small"
	if got := buildDiagram(s, true).Cards[2].Rows[0].Value; got != "witness" {
		t.Errorf("the witness is %q", got)
	}
	if got := gateRow(s, s.Members[1]).Value; got != "standing by" {
		t.Errorf("the replica's fencing is %q", got)
	}
}

func TestOverviewFoldsEarlierEvents(t *testing.T) {
	v := buildOverview(healthy(), make([]api.Event, 13), nil, prose.NewCommandFinder(testCommands), testTime)
	if len(v.Events) != 10 || len(v.EarlierEvents) != 3 {
		t.Errorf("%d events are shown, and %d folded", len(v.Events), len(v.EarlierEvents))
	}
}
