package notify

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/base/reasons"
	"pgha/internal/gate"
	"pgha/internal/model/cluster"
)

var tuesday = time.Date(2026, 3, 3, 8, 0, 0, 0, time.UTC)

// world is the input of one round. history and problems carry over to the next.
type world struct {
	observation
	problems map[string]problem
	sent     history
	messages []api.Notification // of the last round
}

type change func(*world)

func during(from, to time.Duration, changes ...change) change {
	return func(w *world) {
		if age := w.status.At.Sub(tuesday); age >= from && age < to {
			for _, c := range changes {
				c(w)
			}
		}
	}
}

func raise(code api.Code, node string) change {
	return func(w *world) {
		w.status.Conditions = append(w.status.Conditions, code.New(string(code), "remedy").On(node))
		if isOutage(api.Condition{Code: code}) {
			w.status.Health, w.status.Leader = api.NoLeader, ""
		}
	}
}

// simulate runs a round every 10 s. It returns the messages with their times, and how long the ping paused.
func simulate(length time.Duration, changes ...change) (messages string, noPing time.Duration) {
	var w world
	for age := time.Duration(0); age < length; age += 10 * time.Second {
		w.observation = observation{enabled: tuesday, started: w.started}
		w.status = api.Status{At: tuesday.Add(age), SeenBy: "n1", Leader: "n1"}
		for _, name := range []string{"n2", "n1"} {
			w.status.Members = append(w.status.Members, api.MemberStatus{Name: name, Role: cluster.RoleData, Reachable: true})
		}
		during(0, length, changes...)(&w)
		w.problems = track(w.problems, w.observation)
		d := decideMessages(w.sent, w.problems, w.observation)
		w.sent, w.messages = d.sent, d.messages
		for _, m := range d.messages {
			messages += fmt.Sprintf(" %s@%s", strings.TrimSuffix(strings.Fields(m.Title)[1], ":"), age)
		}
		if !d.ping {
			noPing += 10 * time.Second
		}
	}
	return strings.TrimSpace(messages), noPing
}

func TestDecideMessages(t *testing.T) {
	const s, m = time.Second, time.Minute
	down, disk, outage := raise(api.CodeMemberUnreachable, "n2"), raise(api.CodeDiskLow, "n2"), raise(api.CodeNoPrimary, "")
	work := func(w *world) { w.clusterWork = true }
	maintenance := func(name string) change { return func(w *world) { w.nodeWork = []string{name} } }
	restart := func(w *world) { w.problems = nil }
	replica := func(w *world) { w.status.Leader = "n2" }
	unsettled := func(w *world) { w.unsettled = []string{"n2"} }
	worse := func(w *world) { w.status.Conditions[0].Severity = api.SeverityCritical }
	acknowledged := func(w *world) { w.status.Conditions[0].Severity = api.SeverityNote }
	index, formerIndex := raise(api.CodeInvalidIndex, "n1"), raise(api.CodeInvalidIndex, "n2")
	blocks := func(w *world) { w.status.Conditions[0].BlocksWrites = true }
	drill := func(w *world) { w.drillFrom, w.drillTo = tuesday, tuesday.Add(2*m) }
	isolated := during(0, 40*s, func(w *world) { w.drillFault = true })
	endlessDrill := func(w *world) { w.drillFrom, w.drillTo = tuesday, w.status.At }
	failover := func(at time.Duration, planned bool) change {
		f := gate.Failover{At: tuesday.Add(at), From: "n2", To: "n1", Planned: planned, Loss: gate.LossNone}
		return during(at, week, func(w *world) { w.status.Gate = &api.GateStatus{Failovers: []gate.Failover{f}} })
	}
	second := during(90*s, week, func(w *world) {
		w.status.Gate.Failovers = append([]gate.Failover{{At: tuesday.Add(90 * s), From: "n2", To: "n1"}}, w.status.Gate.Failovers...)
	})
	sentByPeer := during(m, m+s, func(w *world) {
		w.sent.merge(history{"disk_low/n2/": {At: tuesday.Add(day), Open: new(api.CodeDiskLow.New("", "").On("n2"))}})
	})
	for name, c := range map[string]struct {
		changes []change
		want    string
	}{
		"note":               {[]change{raise(api.CodeSettingsPending, "n1")}, ""},
		"lock queue":         {[]change{during(0, m, raise(api.CodeLockQueue, "n1"))}, "PROBLEM@30s RESOLVED@1m10s"},
		"acknowledged":       {[]change{index, during(5*m, 30*m, acknowledged)}, "PROBLEM@2m0s PROBLEM@32m0s"},
		"moved finding":      {[]change{during(0, 5*m, formerIndex), failover(5*m, true), during(6*m, week, index)}, "PROBLEM@2m0s"},
		"short problem":      {[]change{during(0, m, down)}, ""},
		"grouped":            {[]change{during(0, 5*m, down, disk)}, "PROBLEM@2m0s RESOLVED@5m10s"},
		"flapping":           {[]change{during(0, m, down), during(m+10*s, week, down)}, "PROBLEM@2m0s"},
		"worse":              {[]change{raise(api.CodeWraparound, "n1"), during(5*m, 6*m, worse)}, "PROBLEM@2m0s PROBLEM@5m0s"},
		"changing outage":    {[]change{during(0, 20*s, outage), during(20*s, week, raise(api.CodeQuorumLost, ""))}, "PROBLEM@30s"},
		"read-only, outage":  {[]change{raise(api.CodeReadOnly, "n1"), blocks, during(m, week, outage)}, "PROBLEM@30s PROBLEM@1m30s"},
		"hidden by outage":   {[]change{during(0, 5*m, disk), during(5*m, week, outage)}, "PROBLEM@2m0s PROBLEM@5m30s"},
		"hidden node":        {[]change{during(0, 5*m, disk), unsettled}, "PROBLEM@2m0s"},
		"hidden time":        {[]change{during(0, s, disk), unsettled, during(9*m, 10*m, disk)}, ""},
		"restart":            {[]change{down, during(5*m, 6*m, restart)}, "PROBLEM@2m0s"},
		"end at a restart":   {[]change{during(0, 5*m, down), during(5*m, 6*m, restart)}, "PROBLEM@2m0s RESOLVED@5m0s"},
		"replica":            {[]change{replica, disk, failover(m, false)}, ""},
		"new sender":         {[]change{during(0, 3*m, replica), sentByPeer, during(0, 5*m, disk)}, "RESOLVED@5m10s"},
		"planned":            {[]change{during(0, 20*m, work), during(0, 21*m, down)}, ""},
		"left by work":       {[]change{during(0, 20*m, work), down}, "PROBLEM@21m50s"},
		"endless work":       {[]change{maintenance("n2"), down, raise(api.CodeCommitsAtRisk, "")}, "PROBLEM@1h0m0s"},
		"work elsewhere":     {[]change{maintenance("n3"), down}, "PROBLEM@2m0s"},
		"unrelated to work":  {[]change{work, disk}, "PROBLEM@2m0s"},
		"outage in work":     {[]change{work, outage}, "PROBLEM@30s"},
		"failover in work":   {[]change{work, failover(m, false)}, "FAILOVER@1m0s"},
		"old failover":       {[]change{failover(-m, false)}, ""},
		"switchover":         {[]change{failover(m, true)}, ""},
		"drill":              {[]change{drill, failover(m, false)}, "DRILL@1m0s"},
		"second in a drill":  {[]change{drill, failover(m, false), second}, "DRILL@1m0s FAILOVER@1m30s"},
		"isolated by drill":  {[]change{drill, isolated, during(0, m, outage)}, ""},
		"outage in a drill":  {[]change{drill, during(0, m, outage)}, "DRILL@30s RESOLVED@1m10s"},
		"left by a drill":    {[]change{drill, isolated, outage}, "DRILL@1m10s PROBLEM@2m30s"},
		"endless drill":      {[]change{endlessDrill, outage}, "DRILL@30s PROBLEM@1h0m30s"},
		"disk in a drill":    {[]change{drill, disk}, "PROBLEM@2m0s"},
		"outage after drill": {[]change{drill, during(2*m, week, outage)}, "PROBLEM@2m30s"},
		"after a drill":      {[]change{drill, failover(3*m, false)}, "FAILOVER@3m0s"},
	} {
		if got, _ := simulate(2*time.Hour, c.changes...); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestReminderSummaryAndPing(t *testing.T) {
	got, noPing := simulate(week, during(0, 50*time.Hour, raise(api.CodeDiskLow, "n1")))
	want := "PROBLEM@2m0s REMINDER@24h2m0s REMINDER@48h2m0s RESOLVED@50h0m10s Weekly@144h0m0s"
	if got != want || noPing != 50*time.Hour-110*time.Second {
		t.Errorf("got %q and no ping for %s, want %q", got, noPing, want)
	}
}

func TestMessagesNameLossAndRestoreCheck(t *testing.T) {
	m := failoverMessage(api.Status{}, gate.Failover{Loss: gate.LossAsync, Promote: 2700 * time.Millisecond}, false)
	if m.Failover.Lossless || m.Severity != api.SeverityCritical || !strings.Contains(m.Text, "2.7 s.\nAcknowledged commits may have") {
		t.Errorf("failover: %+v", m)
	}
	m = summaryMessage(api.Status{Backups: &api.Backups{On: true, Check: &api.RestoreCheck{Started: tuesday, Problem: "damaged"}}})
	if !strings.Contains(m.Text, "restore check: 2026-03-03 08:00:00 UTC: damaged") {
		t.Errorf("summary: %s", m.Text)
	}
}

func TestHistoryForOlderNodesHasNoNewFields(t *testing.T) {
	open := api.Condition{Code: api.CodeDiskLow, Message: "full", Reason: reasons.CopyFailed, Involved: "/srv"}
	got := history{"open": {At: tuesday, Open: &open}, "ended": {At: tuesday}}.forOlderNodes()
	if *got["open"].Open != (api.Condition{Code: api.CodeDiskLow, Message: "full"}) || got["ended"] != (record{At: tuesday}) {
		t.Errorf("got %+v and %+v", got["open"].Open, got["ended"])
	}
	if open.Involved == "" {
		t.Error("the node's own history has changed")
	}
}

func TestLowDiskExplainsOnlyItsOwnFilling(t *testing.T) {
	low := api.CodeDiskLow.New("any wording", "").Involving("/data")
	for dir, want := range map[string]bool{"/data": true, "/data/wal": false} {
		if got := explains(api.Status{}, low, api.CodeDiskFilling.New("", "").About(dir)); got != want {
			t.Errorf("%s: got %t, want %t", dir, got, want)
		}
	}
}
