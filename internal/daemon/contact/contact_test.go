package contact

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

// newContact returns that of a data node with its state in dir.
func newContact(t *testing.T, dir string, heard func(gate.News)) *Contact {
	t.Helper()
	p := config.Paths{Etc: filepath.Join(dir, "etc"), Lib: filepath.Join(dir, "lib"), Run: filepath.Join(dir, "run"), Log: filepath.Join(dir, "log")}
	if err := fsx.MakeDir(p.Lib, 0o700, fsx.KeepOwner, fsx.KeepOwner); err != nil {
		t.Fatal(err)
	}
	log := slog.New(slog.NewTextHandler(t.Output(), nil))
	n := node.New(p, config.File{Name: "n1", Role: cluster.RoleData}, config.State{ClusterID: "x"}, log, node.Host{})
	c, err := New(n, Host{Log: log, Program: "/usr/bin/pgha", Heard: heard})
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// TestGapsKept: what a heart tells of silences is counted once, outlives the daemon, and
// is written seldom.
func TestGapsKept(t *testing.T) {
	dir := t.TempDir()
	news := 0
	c := newContact(t, dir, func(gate.News) { news++ })
	at := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	short, long := heartbeat.Gap{At: at, For: 500 * time.Millisecond}, heartbeat.Gap{At: at.Add(time.Hour), For: 800 * time.Millisecond}
	c.told(heartbeat.Report{Gaps: []heartbeat.Gap{short}})
	c.told(heartbeat.Report{Gaps: []heartbeat.Gap{short, long}}) // the first was not known to have arrived
	want := []heartbeat.Gap{short, long}
	if d := cmp.Diff(want, c.Report().Gaps); d != "" || c.lost != 1 || news != 2 {
		t.Errorf("%d lost, %d news; (-want +got):\n%s", c.lost, news, d)
	}
	c.keep(t.Context())
	c.told(heartbeat.Report{Gaps: []heartbeat.Gap{{At: at.Add(2 * time.Hour), For: time.Second}}})
	c.keep(t.Context()) // too soon to write again
	if d := cmp.Diff(want, newContact(t, dir, nil).Report().Gaps); d != "" {
		t.Errorf("a new daemon knows (-want +got):\n%s", d)
	}
	// What could not be written is tried again, also if there is nothing new.
	must := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	full := c.n.Paths.Contact()
	must(os.Remove(full))
	must(os.Mkdir(full, 0o700))
	c.wrote = time.Time{}
	if c.keep(t.Context()); len(c.n.Problems()) != 1 {
		t.Errorf("what cannot be written is no problem: %v", c.n.Problems())
	}
	must(os.Remove(full))
	c.wrote = time.Time{}
	if c.keep(t.Context()); len(c.n.Problems()) > 0 {
		t.Errorf("it is not tried again: %v", c.n.Problems())
	}
	if c.kept.Since.IsZero() {
		t.Error("nothing says since when it was measured")
	}
}

// TestHeartStartsLater: what keeps the heart from starting may be mended while pgha runs.
func TestHeartStartsLater(t *testing.T) {
	dir := t.TempDir()
	c := newContact(t, dir, nil)
	run := filepath.Join(dir, "hearts")
	var err error
	c.process, err = supervisor.New(supervisor.Spec{
		Name: "heart", Path: "/bin/sleep", Args: []string{"60"}, Marker: t.Name(), RunDir: run, LogFile: filepath.Join(dir, "heart.log"),
		LogMax: 1 << 20, LogKeep: 1, Grace: time.Second,
	}, slog.New(slog.DiscardHandler))
	if err == nil {
		err = os.WriteFile(run, nil, 0o600) // where its directory belongs
	}
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- c.Run(ctx) }()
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
	c.hurry()
	wait(false)
	cancel()
	if err := errors.Join(<-ended, c.Stop(t.Context())); err != nil {
		t.Error(err)
	}
}
