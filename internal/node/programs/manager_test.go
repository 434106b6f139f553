package programs

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"pgha/internal/base/poll"
	"pgha/internal/base/procstat"
	"pgha/internal/pg/patroni"
	"pgha/supervisor"
)

// A reconcile pass that began before the node was removed must not start a process afterwards.
func TestBlockStartsKeepsProcessStopped(t *testing.T) {
	dir := t.TempDir()
	p, err := supervisor.New(supervisor.Spec{
		Name: "sleeper", Path: "/bin/sleep", Args: []string{"60"}, Marker: t.Name(), RunDir: dir, LogFile: filepath.Join(dir, "log"),
		LogMax: logMax, LogKeep: logKeep, Grace: time.Second,
	}, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := p.Stop(context.WithoutCancel(t.Context())); err != nil {
			t.Error(err)
		}
	})
	ps := newTestManager(t)
	ps.n.Problem("sleeper", errors.New("nobody can tell whose it is")) // a failed adoption
	h := ps.deps.Holds
	if err := ps.start(t.Context(), p); err != nil || len(ps.n.Problems()) > 0 {
		t.Fatalf("the start failed: %v, with the problems %v", err, ps.n.Problems())
	}
	if st := p.Status().State; st == supervisor.Stopped {
		t.Fatalf("the child is %s after a start", st)
	}
	h.BlockStarts()
	if err := p.Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := h.start(t.Context(), p); err != nil {
		t.Fatal(err)
	}
	if st := p.Status().State; st != supervisor.Stopped {
		t.Errorf("the child is %s on a node that is leaving", st)
	}
}

// The supervisor compares environments, so it replaces a Patroni from another launcher. Otherwise an upgrade's fixes would wait
// for Patroni's next start.
func TestPatroniEnvHasLauncherDigest(t *testing.T) {
	want := fmt.Sprintf("PGHA_LAUNCHER=%x", patroni.LauncherDigest())
	if env := newTestManager(t).patroniSpec("/usr/bin/python3", nil).Env; !slices.Contains(env, want) {
		t.Errorf("no %s in %q", want, env)
	}
}

// After an upgrade, the old version's child runs until the first reconcile pass. It must still stop with the node.
func TestStopChildStopsLeftover(t *testing.T) {
	dir := t.TempDir()
	sleeper := func(version string) *supervisor.Process {
		p, err := supervisor.New(supervisor.Spec{
			Name: "sleeper", Path: "/bin/sleep", Args: []string{"60"}, Env: []string{"V=" + version}, Marker: t.Name(), RunDir: dir,
			LogFile: filepath.Join(dir, "log"), LogMax: logMax, LogKeep: logKeep, Grace: time.Second,
		}, slog.New(slog.DiscardHandler))
		if err != nil {
			t.Fatal(err)
		}
		return p
	}
	old, current := sleeper("1"), sleeper("2")
	if err := old.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	for old.Status().PID == 0 {
		if !poll.Sleep(t.Context(), time.Millisecond) {
			t.Fatal("the child does not start")
		}
	}
	pid := old.Status().PID
	if err := old.Detach(); err != nil {
		t.Fatal(err)
	}
	if adopted, err := current.Adopt(t.Context()); adopted || err != nil {
		t.Fatalf("the adoption of the old child returned %v, %v", adopted, err)
	}
	for range 2 { // idempotent
		if err := stopChild(t.Context(), current); err != nil {
			t.Fatal(err)
		}
	}
	if stat, err := procstat.Read(pid); err == nil && stat.State != 'Z' {
		t.Errorf("the old child is still running, in state %c", stat.State)
	}
}

// The most recent hold is reported until it is released.
func TestHolds(t *testing.T) {
	var h Holds
	check := func(name, wantReason string, down bool) {
		t.Helper()
		if got := h.Reason(); got != wantReason || h.IsDownExpected() != down {
			t.Errorf("%s: Patroni waits for %q, want %q; PostgreSQL is down on purpose: %v, want %v",
				name, got, wantReason, h.IsDownExpected(), down)
		}
	}
	check("nothing", "", false)
	releaseDisk := h.HoldPatroni(false, func() string { return "room" })
	check("no room", "room", false)
	releaseData := h.HoldPatroni(true, func() string { return "the data" })
	check("its data is moved as well", "the data", true)
	releaseData()
	check("its data was moved", "room", false)
	releaseDisk()
	check("there is room", "", false)
	h.BlockStarts()
	check("the node stops", "", true)
	h.UnblockStarts()
	check("it goes on after all", "", false)
	done := h.BeginRestart()
	if !h.IsRestarting() {
		t.Error("the holds do not show the restart")
	}
	if done(); h.IsRestarting() {
		t.Error("the holds still show the finished restart")
	}
}

// Changed keys need validation by Patroni; changed values do not.
func TestConfigKeys(t *testing.T) {
	base := configKeys([]byte("name: n1\ntags:\n  nosync: true\npg_hba:\n  - \"hostssl all all ::/0 x\"\n"))
	for text, same := range map[string]bool{
		"name: n2\ntags:\n  nosync: false\npg_hba:\n  - a\n  - b\n": true,
		"name: n1\ntags:\n  nosync:\n    work_mem: 1\npg_hba:\n":    true,
		"name: n1\ntags:\nnosync: true\npg_hba:\n":                  false,
		"name: n1\ntags:\n  nofailover: true\npg_hba:\n":            false,
	} {
		if got := configKeys([]byte(text)); (got == base) != same {
			t.Errorf("%q has the keys %q, the first %q", text, got, base)
		}
	}
}
