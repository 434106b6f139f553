package daemon

import (
	"testing"
	"testing/synctest"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
)

// The leader reports an unreachable member once, even if another node was the leader when that member last answered.
func TestRecordPeerChanges(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newBareDaemon(config.File{Name: "n1"})
		n.Paths = tempPaths(t)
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
