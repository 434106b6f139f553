package updates

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/base/apt"
	"pgha/internal/model/cluster"
)

var windowStart = time.Date(2026, 1, 4, 3, 0, 0, 0, time.UTC)

// situation is a healthy cluster with the primary n1 at the start of a window, until changes are applied.
type situation struct {
	observation
	run  api.UpdateRun
	host hostState // of every node
}

var changes = map[string]func(*situation){
	"off":          func(s *situation) { s.settings.UpdateWindow = "" },
	"early":        func(s *situation) { s.now = s.now.Add(-time.Second) },
	"late":         func(s *situation) { s.now = s.now.Add(110 * time.Minute); s.run.Changed = s.now },
	"overdue":      func(s *situation) { s.now = s.now.Add(waitLimit + time.Second) },
	"handled":      func(s *situation) { s.run.Window = windowStart },
	"failed":       func(s *situation) { s.run.State = api.UpdateFailed },
	"canceled":     func(s *situation) { s.run.State = api.UpdateCanceled },
	"acknowledged": func(s *situation) { s.run.Acknowledged = true },
	"on-demand":    func(s *situation) { s.run.RebootOnly = true },
	"switched":     func(s *situation) { s.run.SwitchedOver = true },
	"n2-leads":     func(s *situation) { s.status.Leader = "n2" },
	"degraded":     func(s *situation) { s.status.Health = api.Degraded },
	"locked":       func(s *situation) { s.operation = "restore" },
	"wal2json":     func(s *situation) { s.pluginWarning = "cdc" },
	"two-versions": func(s *situation) { s.status.Members[1].Version = "v9" },
	"host-event":   func(s *situation) { s.status.Members[1].HostEvent = &api.HostEvent{} },
	"new-pgha":     func(s *situation) { s.status.Members[1].Installed = "v9" },
	"w-removed":    func(s *situation) { s.status.Members = s.status.Members[:2] },
	"old-postgres": func(s *situation) {
		s.status.Members[0].RestartPending = []api.PendingRestart{{Part: api.PartPostgres}}
	},
	"broken": func(s *situation) {
		s.status.Health = api.Degraded
		s.status.Conditions = api.Conditions{api.CodeServerFilesReplaced.New("", "").On("n1")}
	},
	"inhibited":    func(s *situation) { s.host.Inhibitor = "apt" },
	"old-haproxy":  func(s *situation) { s.status.Members[0].RestartPending = []api.PendingRestart{{Part: api.PartHAProxy}} },
	"strict":       func(s *situation) { s.settings.Strict = true },
	"no-reboots":   func(s *situation) { s.settings.NoUpdateReboot = true },
	"backup":       func(s *situation) { s.host.BackupRunning = true },
	"no-systemd":   func(s *situation) { s.host.Systemd = false },
	"other-system": func(s *situation) { s.host.KnownOrigins = false },
	"old-kernel":   func(s *situation) { s.host.RebootRequired = true },
	"going-down":   func(s *situation) { s.host.Rebooting = true },
	"booted":       func(s *situation) { s.host.BootID = "second" },
}

// newSituation takes the run as its step and remaining nodes, and the names of changes.
func newSituation(run, changeNames string) situation {
	s := situation{host: hostState{Systemd: true, KnownOrigins: true, BootID: "first"}}
	s.now, s.settings.UpdateWindow, s.hosts = windowStart, "sun 03:00-05:00", map[string]hostState{}
	s.status = api.Status{Leader: "n1", Members: []api.MemberStatus{
		{Name: "n1", Role: cluster.RoleData}, {Name: "n2", Role: cluster.RoleData}, {Name: "w", Role: cluster.RoleWitness},
	}}
	if f := strings.Fields(run); len(f) > 0 {
		s.run = api.UpdateRun{State: api.UpdateRunning, Step: api.UpdateStep(f[0]), Nodes: f[1:], BootID: "first", Changed: s.now}
	}
	for name := range strings.FieldsSeq(changeNames) {
		changes[name](&s)
	}
	for _, m := range s.status.Members {
		s.hosts[m.Name] = s.host
	}
	return s
}

func TestDecideStep(t *testing.T) {
	for _, c := range []struct {
		run, changes string
		action       action
		next         string
	}{
		{"", "", actionStore, "waiting w n2 n1"},
		{"", "n2-leads", actionStore, "waiting w n1 n2"},
		{"", "off", actionWait, ""},
		{"", "early", actionWait, ""},
		{"", "handled", actionWait, ""},
		{"", "degraded", actionWait, ""},
		{"", "backup", actionWait, ""},
		{"", "locked", actionWait, ""},
		{"", "host-event", actionWait, ""},
		{"", "new-pgha", actionWait, ""},
		{"", "no-systemd", actionWait, ""},
		{"", "going-down", actionWait, ""},
		{"", "late", actionStore, "incomplete"},
		{"", "failed", actionWait, "failed"},
		{"", "failed acknowledged handled", actionWait, "failed"},
		{"", "failed acknowledged", actionStore, "waiting w n2 n1"},
		{"waiting n2 n1", "", actionInstall, "installing n2 n1"},
		{"waiting n2 n1", "wal2json", actionInstall, "installing n2 n1"},
		{"waiting n2 n1", "wal2json two-versions", actionStore, "incomplete"},
		{"waiting w n2 n1", "wal2json", actionInstall, "installing w n2 n1"},
		{"waiting n2 n1", "canceled handled", actionWait, "canceled"},
		{"waiting n2 n1", "late", actionStore, "incomplete"},
		{"waiting n2 n1", "off", actionStore, "incomplete"},
		{"waiting n2 n1", "backup", actionWait, "waiting n2 n1"},
		{"waiting n2 n1", "backup overdue", actionStore, "incomplete"},
		{"waiting n2 n1", "n2-leads", actionStore, "failed"},
		{"waiting n2 n1", "on-demand off strict no-reboots", actionReboot, "rebooting n2 n1"},
		{"waiting n2 n1", "on-demand overdue", actionStore, "incomplete"},
		{"waiting n1", "on-demand", actionSwitchover, "restarting n1"},
		{"waiting w n2 n1", "other-system", actionStore, "waiting n2 n1"},
		{"installing n2 n1", "locked", actionWait, "installing n2 n1"},
		{"restarting w n2 n1", "w-removed", actionWait, "restarting w n2 n1"},
		{"restarting w n2 n1", "old-kernel strict", actionReboot, "rebooting w n2 n1"},
		{"restarting n2 n1", "old-kernel late", actionReboot, "rebooting n2 n1"},
		{"restarting n2 n1", "old-kernel degraded", actionWait, "restarting n2 n1"},
		{"restarting n1", "", actionStore, "complete"},
		{"restarting n1", "old-kernel strict", actionStore, "incomplete"},
		{"restarting n1", "old-kernel no-reboots", actionStore, "incomplete"},
		{"restarting n1", "old-kernel", actionSwitchover, "restarting n1"},
		{"restarting n1", "old-kernel switched", actionStore, "failed"},
		{"restarting n1", "old-kernel switched n2-leads", actionReboot, "rebooting n1"},
		{"restarting n1", "old-postgres", actionSwitchover, "restarting n1"},
		{"restarting n1", "old-haproxy", actionRestart, "verifying n1"},
		{"restarting n1", "old-postgres broken", actionWait, "restarting n1"},
		{"restarting n1", "old-postgres broken switched n2-leads", actionRestart, "restarting n1"},
		{"restarting n1", "broken switched n2-leads", actionWait, "restarting n1"},
		{"restarting n2 n1", "old-kernel inhibited", actionWait, "restarting n2 n1"},
		{"restarting n2 n1", "old-kernel inhibited overdue", actionStore, "incomplete"},
		{"switching n1", "", actionSwitchover, "switching n1"},
		{"switching n1", "backup", actionWait, "switching n1"},
		{"switching n1", "backup overdue", actionStore, "incomplete"},
		{"switching n1", "switched", actionStore, "failed"},
		{"switching n1", "switched n2-leads late", actionInstall, "installing n1"},
		{"rebooting n2 n1", "", actionWait, "rebooting n2 n1"},
		{"rebooting n2 n1", "overdue", actionStore, "failed"},
		{"rebooting n2 n1", "booted degraded", actionWait, "rebooting n2 n1"},
		{"rebooting n2 n1", "booted degraded overdue", actionStore, "failed"},
		{"rebooting n2 n1", "booted old-kernel", actionStore, "waiting n1"},
		{"verifying n1", "degraded", actionWait, "verifying n1"},
		{"verifying n1", "", actionStore, "complete"},
	} {
		s := newSituation(c.run, c.changes)
		r, act := decideStep(s.run, s.observation)
		next := string(r.State)
		if r.IsRunning() {
			next = fmt.Sprintf("%s %s", r.Step, strings.Join(r.Nodes, " "))
		}
		if act != c.action || next != c.next {
			t.Errorf("%q with %q: action %q and run %q, want %q and %q", c.run, c.changes, act, next, c.action, c.next)
		}
	}
}

func TestDecideOutcome(t *testing.T) {
	remote := func(err error) error { return cluster.Errorf(cluster.CodeConflict, "n1: %s (details)", err) }
	for _, c := range []struct {
		failure error
		state   api.UpdateState
		step    api.UpdateStep
	}{
		{nil, api.UpdateRunning, api.UpdateStepRestart},
		{remote(apt.ErrPrimaryInUse), api.UpdateRunning, api.UpdateStepSwitchover},
		{remote(apt.ErrListsUnavailable), api.UpdateIncomplete, api.UpdateStepInstall},
		{errors.New("dpkg: error"), api.UpdateFailed, api.UpdateStepInstall},
	} {
		r := decideOutcome(newSituation("installing n1", "").run, "n1", actionInstall, c.failure)
		if r.State != c.state || r.Step != c.step {
			t.Errorf("after %v, the run is %s at step %s; want %s at %s", c.failure, r.State, r.Step, c.state, c.step)
		}
	}
}

func TestProcessOutsideTheServiceMayNotChangeTheHost(t *testing.T) {
	for _, foreground := range []bool{true, false} {
		if New(nil, Deps{Foreground: foreground}).requireSystemd() == nil {
			t.Errorf("foreground %t: a test process may update and reboot its host", foreground)
		}
	}
}

func TestRunWithFutureDateTimesOut(t *testing.T) {
	s := newSituation(string(api.UpdateStepReboot)+" n2 n1", "")
	s.run.Changed = s.now.AddDate(0, 0, 20)
	if problems, _ := (api.Updates{Run: s.run}).Conditions(s.now); !problems.Has(api.CodeUpdatesFailed) {
		t.Errorf("the problems are %v", problems)
	}
	if next, _ := decideStep(s.run, s.observation); next.State != api.UpdateFailed {
		t.Errorf("the run still waits for the node: %+v", next)
	}
}
