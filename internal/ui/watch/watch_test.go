package watch

import (
	"errors"
	"flag"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	tea "charm.land/bubbletea/v2"
	"github.com/charmbracelet/x/ansi"
	"github.com/google/go-cmp/cmp"

	"pgha/api"
	"pgha/internal/gate"
	"pgha/internal/model/cluster"
)

var update = flag.Bool("update", false, "rewrite the golden files")

// noon is the current time in the tests. It is local, so the output is the same in every time zone.
var noon = time.Date(2026, 3, 4, 12, 0, 0, 0, time.Local)

// healthy returns the status of a three-node cluster as n1 sees it.
func healthy() api.Status {
	member := func(name, addr string, role cluster.NodeRole) api.MemberStatus {
		m := api.MemberStatus{
			Name: name, Addr: netip.MustParseAddr(addr), Role: role, Reachable: true, Etcd: "voter", Version: "1.2.0", LagBytes: -1,
			CertExpires: noon.Add(60*24*time.Hour + time.Hour),
		}
		for _, r := range role.Roles() {
			m.Certificates = append(m.Certificates, api.CertReport{Role: r, NotAfter: m.CertExpires})
		}
		return m
	}
	n1, n2, w := member("n1", "10.0.0.1", cluster.RoleData), member("n2", "10.0.0.2", cluster.RoleData),
		member("witness", "10.0.0.3", cluster.RoleWitness)
	n1.Postgres, n1.State, n1.Timeline, n1.LSN, n1.LagBytes = "primary", "running", 2, 5<<20, 0
	n2.Postgres, n2.State, n2.Timeline, n2.Sync, n2.LagBytes = "replica", "streaming", 2, true, 2048
	n1.Children = []api.ChildReport{
		{Name: "patroni", State: "running", Since: noon.Add(-3 * time.Hour)},
		{Name: "haproxy", State: "running", Since: noon.Add(-10 * time.Minute), Restarts: 2},
	}
	w.EtcdLeader = true
	return api.Status{
		Cluster: "shop", ClusterID: "0b3e", SeenBy: "n1", Leader: "n1", Members: []api.MemberStatus{n1, n2, w},
		Promise: api.Promise{Mode: "sync", Holds: true, Text: "synchronous: every acknowledged commit is on n1 and n2"},
		Health:  api.Healthy, Survives: true, Verdict: "the loss of any one node is survivable now",
		Gate: &api.GateStatus{
			Owner: "n1", Epoch: 3, State: gate.Open, Open: true, Remaining: 2440 * time.Millisecond, Beat: 2 * time.Millisecond,
			Failovers: []gate.Failover{{
				Loss: gate.LossNone,
				At:   time.Date(2026, 3, 4, 2, 13, 5, 0, time.UTC), From: "n2", To: "n1",
				Detect: 500 * time.Millisecond, Fence: 2100 * time.Millisecond, Admit: 10 * time.Millisecond,
				Promote: 400 * time.Millisecond, Route: 20 * time.Millisecond,
			}},
		},
	}
}

func degraded() api.Status {
	s := healthy()
	s.Gate.Failovers[0].Epoch = s.Gate.Epoch // shows the failover summary
	n2 := &s.Members[1]
	n2.Reachable, n2.State, n2.Postgres, n2.Sync, n2.LagBytes, n2.CertExpires = false, "", "", false, -1, time.Time{}
	s.Health, s.Survives = api.Degraded, false
	s.Verdict = "n2 does not answer; the loss of n1 or witness is not covered: etcd would lose its quorum"
	s.Promise = api.Promise{Mode: "sync", AtRisk: true, Text: "synchronous, but no replica is in sync now: commits are on n1 alone"}
	s.ToDo = []string{"bring back n2 (its pgha does not answer: is the host up? systemctl status pgha)"}
	s.Members[0].Problems = []string{"disk nearly full: /var/lib/pgha/postgres/15/data has 1.0 GB left of 40.0 GB"}
	return s
}

func noLeader() api.Status {
	s := healthy()
	s.Members[0].Reachable, s.Members[0].Postgres, s.Members[0].State = false, "", ""
	s.Leader, s.SeenBy, s.Health, s.Survives, s.Gate.Unknown = "", "n2", api.NoLeader, false, true
	s.Promise = api.Promise{Mode: "sync", Text: "synchronous; there is no primary now, and every acknowledged commit is on n2"}
	s.Verdict = "the primary n1 does not answer: clients cannot write through this node"
	s.ToDo = []string{"if n1 is down, wait: a replica takes over automatically within seconds",
		"bring back n1; if another node's pgha status still shows it, fix the link between it and this node"}
	return s
}

// newTestModel returns a model that has processed msgs.
func newTestModel(width, height int, msgs ...tea.Msg) model {
	m := model{now: noon}
	for _, msg := range append([]tea.Msg{tea.WindowSizeMsg{Width: width, Height: height}}, msgs...) {
		next, _ := m.Update(msg)
		m = next.(model)
	}
	return m
}

func keyPress(key string) tea.KeyPressMsg {
	for code, name := range map[rune]string{tea.KeyUp: "up", tea.KeyDown: "down", tea.KeyEscape: "esc",
		tea.KeyPgUp: "pgup", tea.KeyEnd: "end", tea.KeyHome: "home"} {
		if key == name {
			return tea.KeyPressMsg{Code: code}
		}
	}
	if key == "ctrl+c" {
		return tea.KeyPressMsg{Code: 'c', Mod: tea.ModCtrl}
	}
	return tea.KeyPressMsg{Code: []rune(key)[0], Text: key}
}

func pastEvents() []tea.Msg {
	var out []tea.Msg
	for i, e := range []api.Event{
		{Kind: api.EventMembership, Subject: "witness", Text: "its etcd member is now a voter"},
		{Kind: api.EventFault, Subject: "n2", Text: "pgha on n2 does not answer"},
		{Kind: api.EventRole, Subject: "n1", Text: "failover 2026-03-04 02:13:05  n2 -> n1 in 3030 ms (detect 500, fence 2100, admit 10, promote 400, route 20)"},
		{Kind: api.EventFault, Subject: "n2", Text: "pgha on n2 answers again, after 4m10s"},
		{Kind: api.EventConfig, Actor: "root@n1", Text: "change 3 of the settings: max_connections from 100 to 200\x1b[31m"},
	} {
		e.At, e.Node = noon.Add(time.Duration(i-10)*time.Minute), "n1"
		if e.Actor == "" {
			e.Actor = "pgha"
		}
		out = append(out, eventMsg{e})
	}
	return out
}

// recentStatuses returns two minutes of statuses under load.
func recentStatuses(s api.Status) []tea.Msg {
	var out []tea.Msg
	for i := range 120 {
		s.Members = append([]api.MemberStatus(nil), s.Members...)
		s.Members[0].LSN += uint64(i%30) << 12
		s.Members[1].LagBytes = int64(i % 7 * 100)
		out = append(out, statusMsg{at: noon.Add(time.Duration(i-119) * time.Second), status: s})
	}
	return out
}

// sampleHistory returns ten minutes of a primary's samples.
func sampleHistory() historyMsg {
	var out historyMsg
	for i := range 120 {
		out = append(out, api.Sample{At: noon.Add(time.Duration(i-119) * 5 * time.Second), Role: "primary",
			Commits: float64(400 + 10*(i%20)), LagBytes: 512, BeatMS: 3})
	}
	return out
}

// backedUp returns a healthy cluster with a recent restore check.
func backedUp() api.Status {
	s := healthy()
	full := api.Backup{Full: true, Started: noon.Add(-10 * time.Hour), Ended: noon.Add(-9 * time.Hour)}
	s.At = noon
	s.Backups = &api.Backups{
		On: true, Store: "azure://acme/pg", From: noon.AddDate(0, 0, -14), To: noon.Add(-time.Minute), LastFull: &full, Last: &full,
		Check: &api.RestoreCheck{Node: "n2", Started: noon.Add(-8 * time.Hour),
			Size: 41 << 30, Duration: 11 * time.Minute, Read: 6 * time.Minute},
	}
	return s
}

func TestRenderGolden(t *testing.T) {
	down := statusErrMsg{at: noon, reason: `pgha is not running on this host, which is the data node "n1" of cluster "shop"`, todo: []string{
		"the unit is failed (failed): systemctl start pgha, then journalctl -u pgha",
		"ask another node: the rest of the cluster may be up",
	}}
	for name, msgs := range map[string][]tea.Msg{
		"first":     {},
		"healthy":   append(pastEvents(), recentStatuses(healthy())...),
		"notes":     {sampleHistory(), statusMsg{noon.Add(-time.Second), healthy()}, statusMsg{noon, healthy()}},
		"degraded":  append(pastEvents(), statusMsg{noon, degraded()}),
		"backed-up": append(pastEvents(), statusMsg{noon, backedUp()}),
		"no-leader": append(pastEvents(), statusMsg{noon, noLeader()}, keyPress("up"), keyPress("up")),
		"down": append(pastEvents(), statusMsg{noon.Add(-time.Minute), healthy()}, down,
			statusErrMsg{at: noon.Add(42 * time.Second), reason: down.reason, todo: down.todo}),
		"never-up":    {down},
		"late":        {statusMsg{noon, healthy()}, tickMsg(noon.Add(9 * time.Second))},
		"switchover":  append(pastEvents(), statusMsg{noon, healthy()}, keyPress("s")),
		"maintenance": append(pastEvents(), statusMsg{noon, healthy()}, keyPress("m")),
		"help":        {statusMsg{noon, healthy()}, keyPress("?")},
		"events":      append(pastEvents(), statusMsg{noon, healthy()}, keyPress("e")),
		"steps": append(pastEvents(), statusMsg{noon, healthy()}, keyPress("s"), keyPress("y"),
			stepMsg{noon.Add(100 * time.Millisecond), "switching over from n1 to n2 (lag 0 B)"},
			stepMsg{noon.Add(700 * time.Millisecond), "n2 owns the gate (epoch 2) and is promoted"}),
		"failed": append(pastEvents(), statusMsg{noon, healthy()}, keyPress("s"), keyPress("y"),
			stepMsg{noon.Add(100 * time.Millisecond), "switching over from n1 to n2 (lag 0 B)"},
			doneMsg{noon.Add(time.Minute),
				&api.OperationError{Err: errors.New("n2 did not take over from n1: pgha logs patroni on n2 says why"),
					Left: "n1 is the primary again, and no acknowledged write is lost"}}),
	} {
		for size, wh := range map[string][2]int{"80x24": {80, 24}, "120x40": {120, 40}} {
			t.Run(name+"-"+size, func(t *testing.T) {
				lines := newTestModel(wh[0], wh[1], msgs...).render()
				if len(lines) != wh[1] {
					t.Errorf("%d lines, want %d", len(lines), wh[1])
				}
				for i, l := range lines {
					if w := ansi.StringWidth(l); w > wh[0] {
						t.Errorf("line %d has %d columns", i+1, w)
					}
					lines[i] = strings.TrimRight(ansi.Strip(l), " ")
				}
				got := strings.Join(lines, "\n") + "\n"
				golden := filepath.Join("testdata", name+"-"+size+".golden")
				if *update {
					if err := os.WriteFile(golden, []byte(got), 0o644); err != nil {
						t.Fatal(err)
					}
				}
				want, err := os.ReadFile(golden)
				if err != nil {
					t.Fatal(err)
				}
				if diff := cmp.Diff(string(want), got); diff != "" {
					t.Errorf("the screen differs from %s (-want +got):\n%s", golden, diff)
				}
			})
		}
	}
}

// TestRenderFitsAnySize checks that the output fills the terminal without overflow and starts with the verdict.
func TestRenderFitsAnySize(t *testing.T) {
	for _, s := range []api.Status{healthy(), degraded(), noLeader()} {
		msgs := append(pastEvents(), statusMsg{noon, s})
		for width := 1; width < 200; width += 13 {
			for height := 1; height < 60; height += 3 {
				lines := newTestModel(width, height, msgs...).render()
				if len(lines) != height {
					t.Fatalf("%dx%d: %d lines", width, height, len(lines))
				}
				for _, l := range lines {
					if ansi.StringWidth(l) > width {
						t.Fatalf("%dx%d: %q is too wide", width, height, l)
					}
				}
				if word := strings.ToUpper(s.Health.String()); width > 20 && height > 1 && !strings.HasPrefix(ansi.Strip(lines[0]), word) {
					t.Errorf("%dx%d begins with %q, not %s", width, height, lines[0], word)
				}
			}
		}
	}
}

func TestLayoutBlocks(t *testing.T) {
	a, b, c := []string{"a1", "a2"}, []string{"b1", "b2", "b3"}, []string{"c1", "c2", "c3"}
	for _, tc := range []struct {
		name   string
		height int
		want   string
	}{
		{"all", 10, "a1 a2  b1 b2 b3  c1 c2 c3"},
		{"the last rank loses lines first", 9, "a1 a2  b1 b2  c1 c2 c3"},
		{"down to the least", 8, "a1 a2  b1  c1 c2 c3"},
		{"then the next", 7, "a1 a2  b1  c2 c3"},
		{"then it goes", 6, "a1 a2  c1 c2 c3"},
		{"the first stays", 3, "a1 a2"},
		{"nothing", 0, ""},
	} {
		blocks := []block{{lines: a, minLines: 2, rank: 0}, {lines: b, minLines: 1, rank: 2}, {lines: c, minLines: 2, rank: 1, tail: true}}
		if got := strings.Join(layoutBlocks(blocks, tc.height), " "); got != tc.want {
			t.Errorf("%s: %q, want %q", tc.name, got, tc.want)
		}
	}
}

func TestTimeSeries(t *testing.T) {
	var tr timeSeries
	for i := range 400 { // longer than seriesWindow
		s := healthy()
		s.Members[0].LSN += uint64(i * 1000)
		s.Members[1].LagBytes = 100
		if i == 399 {
			s.Members[1].LagBytes = 800
		}
		tr = tr.add(noon.Add(time.Duration(i)*time.Second), s)
	}
	now := noon.Add(399 * time.Second)
	if len(tr) != 301 || tr[300].wal != 1000 || tr[300].renewal != 0.002 {
		t.Errorf("%d points, the last %+v", len(tr), tr[len(tr)-1])
	}
	if got, want := tr.sparkline(10, now, func(p point) float64 { return p.lag }), "▂▂▂▂▂▂▂▂▂█"; got != want {
		t.Errorf("the lag is drawn as %q, want %q", got, want)
	}
	// After a failover the WAL positions are not comparable, so the rate is unknown.
	s := healthy()
	s.Members[0].Timeline, s.Members[0].LSN = 3, 10<<30
	if tr = tr.add(now.Add(time.Second), s); tr[len(tr)-1].wal == tr[len(tr)-1].wal { // not NaN
		t.Errorf("after a failover: %+v", tr[len(tr)-1])
	}
	if got := (timeSeries{tr[len(tr)-1]}).sparkline(3, now.Add(time.Second), func(p point) float64 { return p.wal }); got != "···" {
		t.Errorf("nothing is drawn as %q", got)
	}
}
