package telemetry

import (
	"errors"
	"io/fs"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pgha/api"
	"pgha/internal/base/fsx"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
)

// The leader reports an unreachable member once, even if another node was the leader when that member last answered.
func TestRecordPeerChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := node.New(config.Paths{Lib: t.TempDir()}, config.File{Name: "n1"}, config.State{}, slog.New(slog.DiscardHandler), node.Deps{})
		n.Peers.RecordReports(map[string]api.Report{"n2": {Name: "n2", At: time.Now()}})
		members := []cluster.Member{{Name: "n1", State: cluster.StateMember},
			{Name: "n2", State: cluster.StateMember}, {Name: "n3", State: cluster.StateJoining}}
		var recorder eventRecorder
		expectEvents := func(want int) {
			t.Helper()
			if events := pendingEvents(t, n); len(events) != want {
				t.Fatalf("told %d events, want %d: %+v", len(events), want, events)
			}
		}
		recorder.recordPeerChanges(n, members, false, time.Now())
		expectEvents(0)
		n.Peers.RecordReports(map[string]api.Report{"n2": {Name: "n2", At: time.Now().Add(-time.Minute)}})
		recorder.recordPeerChanges(n, members, true, time.Now())
		expectEvents(1)
		recorder.recordPeerChanges(n, members, true, time.Now())
		expectEvents(1)
		n.Peers.RecordReports(map[string]api.Report{"n2": {Name: "n2", At: time.Now()}})
		recorder.recordPeerChanges(n, members, true, time.Now())
		expectEvents(2)
	})
}

func TestObserveSync(t *testing.T) {
	var r eventRecorder
	for i, step := range []struct{ standbys, want string }{
		{"n2", ""},
		{"", "no replica is in sync: new commits are on n1 alone"},
		{"", ""},
		{"n2", "commits are on n1 and n2, after 2s without a synchronous replica"},
		{"n2", ""},
	} {
		if got := r.observeSync("n1", strings.Fields(step.standbys), false, time.Unix(int64(i), 0)); got != step.want {
			t.Errorf("step %d: %q, want %q", i, got, step.want)
		}
	}
}

// pendingEvents returns the events that are queued because etcd is not running.
func pendingEvents(t *testing.T, n *node.Node) (events []api.Event) {
	t.Helper()
	if err := n.FlushEvents(); err != nil {
		t.Fatal(err)
	}
	if err := fsx.ReadJSON(n.Paths.Events(), &events); err != nil && !errors.Is(err, fs.ErrNotExist) {
		t.Fatal(err)
	}
	return events
}
