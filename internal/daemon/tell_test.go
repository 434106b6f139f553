package daemon

import (
	"testing"
	"testing/synctest"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
)

// A member that goes silent is told of once, by the node that leads, also if
// another led while it was still heard.
func TestTellPeers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := bare(config.File{Name: "n1"})
		n.Paths = tempPaths(t)
		n.Peers.Heard(map[string]api.Report{"n2": {Name: "n2", At: time.Now()}})
		roster := []cluster.Member{{Name: "n1", State: cluster.StateMember}, {Name: "n2", State: cluster.StateMember}, {Name: "n3", State: cluster.StateJoining}}
		var tell chronicler
		said := func(want int) {
			t.Helper()
			if told := waitingEvents(t, n); len(told) != want {
				t.Fatalf("told %d events, want %d: %+v", len(told), want, told)
			}
		}
		tell.peers(n, roster, false, time.Now())
		said(0)
		n.Peers.Heard(map[string]api.Report{"n2": {Name: "n2", At: time.Now().Add(-time.Minute)}})
		tell.peers(n, roster, true, time.Now())
		said(1)
		tell.peers(n, roster, true, time.Now())
		said(1)
		n.Peers.Heard(map[string]api.Report{"n2": {Name: "n2", At: time.Now()}})
		tell.peers(n, roster, true, time.Now())
		said(2)
	})
}
