package heartbeatproc

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"pgha/internal/base/fsx"
	"pgha/internal/gate"
	"pgha/internal/gate/heartbeat"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
	"pgha/supervisor"
)

// newTestManager returns the Manager of a data node with its state in dir.
func newTestManager(t *testing.T, dir string, onStatus func(gate.HeartbeatStatus)) *Manager {
	t.Helper()
	p := config.Paths{Etc: filepath.Join(dir, "etc"), Lib: filepath.Join(dir, "lib"),
		Run: filepath.Join(dir, "run"), Log: filepath.Join(dir, "log")}
	if err := fsx.MakeDir(p.Lib, 0o700, fsx.KeepOwner, fsx.KeepOwner); err != nil {
		t.Fatal(err)
	}
	log := slog.New(slog.NewTextHandler(t.Output(), nil))
	n := node.New(p, config.File{Name: "n1", Role: cluster.RoleData}, config.State{ClusterID: "x"}, log, node.Deps{})
	c, err := New(n, Deps{Log: log, Binary: "/usr/bin/pgha", OnStatus: onStatus})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// Gaps are counted once, survive a daemon restart, and are written at a limited rate.
func TestGapHistory(t *testing.T) {
	dir := t.TempDir()
	updates := 0
	c := newTestManager(t, dir, func(gate.HeartbeatStatus) { updates++ })
	at := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	short, long := heartbeat.Gap{At: at, For: 500 * time.Millisecond}, heartbeat.Gap{At: at.Add(time.Hour), For: 800 * time.Millisecond}
	c.onReport(heartbeat.Report{Gaps: []heartbeat.Gap{short}})
	c.onReport(heartbeat.Report{Gaps: []heartbeat.Gap{short, long}}) // the first gap is resent
	want := []heartbeat.Gap{short, long}
	if d := cmp.Diff(want, c.Report().Gaps); d != "" || c.longGaps != 1 || updates != 2 {
		t.Errorf("%d lost, %d news; (-want +got):\n%s", c.longGaps, updates, d)
	}
	c.saveHistory(t.Context())
	c.onReport(heartbeat.Report{Gaps: []heartbeat.Gap{{At: at.Add(2 * time.Hour), For: time.Second}}})
	c.saveHistory(t.Context()) // too soon to write again
	if d := cmp.Diff(want, newTestManager(t, dir, nil).Report().Gaps); d != "" {
		t.Errorf("a new daemon knows (-want +got):\n%s", d)
	}
	// A failed write is retried even without new gaps.
	must := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	path := c.n.Paths.Contact()
	must(os.Remove(path))
	must(os.Mkdir(path, 0o700))
	c.lastSave = time.Time{}
	if c.saveHistory(t.Context()); len(c.n.Problems()) != 1 {
		t.Errorf("what cannot be written is no problem: %v", c.n.Problems())
	}
	must(os.Remove(path))
	c.lastSave = time.Time{}
	if c.saveHistory(t.Context()); len(c.n.Problems()) > 0 {
		t.Errorf("it is not tried again: %v", c.n.Problems())
	}
	if c.history.Since.IsZero() {
		t.Error("nothing says since when it was measured")
	}
}

// The cause of a failed start may be fixed while pgha runs.
func TestProcessStartIsRetried(t *testing.T) {
	dir := t.TempDir()
	c := newTestManager(t, dir, nil)
	run := filepath.Join(dir, "hearts")
	var err error
	c.process, err = supervisor.New(supervisor.Spec{
		Name: "heart", Path: "/bin/sleep", Args: []string{"60"}, Marker: t.Name(), RunDir: run, LogFile: filepath.Join(dir, "heart.log"),
		LogMax: 1 << 20, LogKeep: 1, Grace: time.Second,
	}, slog.New(slog.DiscardHandler))
	if err == nil {
		err = os.WriteFile(run, nil, 0o600) // a file in place of the run directory
	}
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error)
	go func() { done <- c.Run(ctx) }()
	wait := func(problem bool) {
		t.Helper()
		for deadline := time.Now().Add(time.Minute); (c.n.Problems()["heart"] != "") != problem; time.Sleep(time.Millisecond) {
			if time.Now().After(deadline) {
				t.Fatalf("problems: %v", c.n.Problems())
			}
		}
	}
	wait(true)
	if err := os.Remove(run); err != nil {
		t.Fatal(err)
	}
	c.triggerSync()
	wait(false)
	cancel()
	if err := errors.Join(<-done, c.Stop(t.Context())); err != nil {
		t.Error(err)
	}
}
