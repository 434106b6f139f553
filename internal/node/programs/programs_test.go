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

	"pgha/internal/base/procstat"
	"pgha/internal/node"
	"pgha/internal/pg/patroni"
	"pgha/supervisor"
)

// TestStoppedStaysSo: a round of the reconciler that began before the node was
// removed starts nothing when it ends.
func TestStoppedStaysSo(t *testing.T) {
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
	ps := bare(t)
	ps.n.Problem("sleeper", errors.New("nobody can tell whose it is")) // of an earlier daemon
	h := ps.host.Holds
	if err := ps.start(t.Context(), p); err != nil || len(ps.n.Problems()) > 0 {
		t.Fatalf("%v, %v", err, ps.n.Problems())
	}
	if st := p.Status().State; st == supervisor.Stopped {
		t.Fatalf("it is %s after a start", st)
	}
	h.End()
	if err := p.Stop(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := h.start(t.Context(), p); err != nil {
		t.Fatal(err)
	}
	if st := p.Status().State; st != supervisor.Stopped {
		t.Errorf("it is %s on a node that is leaving", st)
	}
}

// A Patroni that another launcher has started is replaced: the supervisor compares the
// environment. Otherwise an upgrade would mend nothing until Patroni's next start.
func TestPatroniIsOfItsLauncher(t *testing.T) {
	want := fmt.Sprintf("PGHA_LAUNCHER=%x", patroni.LauncherDigest())
	if env := bare(t).patroniSpec("/usr/bin/python3", nil).Env; !slices.Contains(env, want) {
		t.Errorf("no %s in %q", want, env)
	}
}

// Between an upgrade and the first look at the cluster an earlier version's child runs
// on, and has to end with the node all the same.
func TestLeftoverStops(t *testing.T) {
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
	old, present := sleeper("1"), sleeper("2")
	if err := old.Start(t.Context()); err != nil {
		t.Fatal(err)
	}
	for old.Status().PID == 0 {
		if !node.Sleep(t.Context(), time.Millisecond) {
			t.Fatal("it does not start")
		}
	}
	pid := old.Status().PID
	if err := old.Detach(); err != nil {
		t.Fatal(err)
	}
	if adopted, err := present.Adopt(t.Context()); adopted || err != nil {
		t.Fatalf("adopted: %v, %v", adopted, err)
	}
	for range 2 { // the second time there is none
		if err := stopChild(t.Context(), present); err != nil {
			t.Fatal(err)
		}
	}
	if stat, err := procstat.Read(pid); err == nil && stat.State != 'Z' {
		t.Errorf("it runs on: %c", stat.State)
	}
}

// What keeps Patroni from starting is told, the latest first, until it is released.
func TestHolds(t *testing.T) {
	var h Holds
	says := func(what, why string, down bool) {
		t.Helper()
		if got := h.Why(); got != why || h.Down() != down {
			t.Errorf("%s: Patroni waits for %q, want %q; PostgreSQL is down on purpose: %v, want %v", what, got, why, h.Down(), down)
		}
	}
	says("nothing", "", false)
	disk := h.Patroni(false, func() string { return "room" })
	says("no room", "room", false)
	aside := h.Patroni(true, func() string { return "the data" })
	says("its data is moved as well", "the data", true)
	aside()
	says("its data was moved", "room", false)
	disk()
	says("there is room", "", false)
	h.End()
	says("the node stops", "", true)
	h.Resume()
	says("it goes on after all", "", false)
	done := h.Restart()
	if !h.Restarting() {
		t.Error("a restart is not known")
	}
	if done(); h.Restarting() {
		t.Error("the restart does not end")
	}
}

// Another value needs no check by Patroni, another key does.
func TestKeysOf(t *testing.T) {
	one := keysOf([]byte("name: n1\ntags:\n  nosync: true\npg_hba:\n  - \"hostssl all all ::/0 x\"\n"))
	for text, same := range map[string]bool{
		"name: n2\ntags:\n  nosync: false\npg_hba:\n  - a\n  - b\n": true,
		"name: n1\ntags:\n  nosync:\n    work_mem: 1\npg_hba:\n":    true,
		"name: n1\ntags:\nnosync: true\npg_hba:\n":                  false,
		"name: n1\ntags:\n  nofailover: true\npg_hba:\n":            false,
	} {
		if got := keysOf([]byte(text)); (got == one) != same {
			t.Errorf("%q has the keys %q, the first %q", text, got, one)
		}
	}
}
