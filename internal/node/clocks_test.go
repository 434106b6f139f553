package node

import (
	"testing"
	"testing/synctest"
	"time"

	"pgha/api"
	"pgha/internal/model/clocks"
	"pgha/internal/model/cluster"
)

func showPeerClocks(n *Node, offset time.Duration) {
	n.SetWorld(World{Members: testMembers()})
	for _, m := range n.OtherMembers() {
		n.Peers.RecordClock(m.Name, time.Now(), time.Now().Add(offset))
	}
}

func TestClockReadings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNode("n1")
		showPeerClocks(n, -time.Hour)
		time.Sleep(clockReadingTTL / 2)
		if v := n.Clock(); v != (clocks.Verdict{State: clocks.Wrong, Offset: time.Hour}) || time.Since(n.Now()) != time.Hour {
			t.Errorf("verdict %v, time %s", v, n.Now())
		}
		if code := n.recordClockChange(""); code != api.CodeClockWrong || len(n.Problems()) > 0 {
			t.Errorf("fault %q; these problems would roll an upgrade back: %v", code, n.Problems())
		}
		sent := time.Now()
		time.Sleep(5 * time.Minute) // the process was stopped before it read the answer
		n.Peers.RecordClock("n2", sent, sent)
		if v := n.Clock(); v.State != clocks.Unconfirmed {
			t.Errorf("old or delayed readings count: %v", v)
		}
	})
}

func TestEventDatesFollowCorrection(t *testing.T) {
	n := newNode("n1")
	for i, offset := range []time.Duration{time.Hour, 0} {
		showPeerClocks(n, offset)
		n.Event(api.EventRestart, "n1", api.ActorPgha, "started")
		if at := n.events.pending[i].At; !clocks.Agree(at, time.Now().Add(offset)) {
			t.Errorf("with the majority %s ahead, the event is dated %s", offset, at)
		}
	}
}

func TestPostdatedJoin(t *testing.T) {
	n := newNode("n1")
	n.SetWorld(World{Members: testMembers()})
	joined := func(d time.Duration) cluster.Member { return cluster.Member{JoinedAt: time.Now().Add(d)} }
	if n.isJoinPostdated(joined(time.Hour)) {
		t.Error("one clock suspends the check for replaced hosts")
	}
	showPeerClocks(n, 0)
	if !n.isJoinPostdated(joined(time.Hour)) || n.isJoinPostdated(joined(clocks.Tolerance)) {
		t.Error("only a join far in the future may suspend the check")
	}
	if m := joined(3 * time.Minute); !n.isJoinPostdated(m) || !CanIssueAfterJoin(m, time.Now()) {
		t.Error("the certificate cannot be renewed before the check resumes")
	}
}
