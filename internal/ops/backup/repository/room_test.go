package repository

import (
	"testing"
	"time"

	"pgha/internal/base/diskuse"
)

func TestSpikeOnPeerDoesNotCountAsFull(t *testing.T) {
	var room Room
	start := time.Now()
	for _, step := range []struct {
		at             time.Duration
		reported, want diskuse.Level
	}{
		{0, diskuse.AboutToFill, diskuse.Low},
		{time.Second, diskuse.Roomy, diskuse.Roomy},
		{time.Minute, diskuse.AboutToFill, diskuse.Low},
		{time.Minute + cancelDelay, diskuse.AboutToFill, diskuse.AboutToFill},
	} {
		if got := room.peerLevel("n2", step.reported, start.Add(step.at)); got != step.want {
			t.Errorf("after %s: level %d, want %d", step.at, got, step.want)
		}
	}
}

func TestReposThatReceiveWAL(t *testing.T) {
	const roomy, low, full = diskuse.Roomy, diskuse.Low, diskuse.AboutToFill
	for _, tc := range []struct {
		name           string
		own            diskuse.Level
		peer           NodeState
		toSelf, toPeer bool
	}{
		{"the peer restarts", roomy, NodeState{Ready: true, SilentFor: 50 * time.Second}, true, true},
		{"it is away", low, NodeState{Ready: true, SilentFor: time.Minute}, true, false},
		{"it is back, without a repository", full, NodeState{}, true, false},
		{"its disk is low", roomy, NodeState{Ready: true, level: low}, true, false},
		{"the own disk is low", low, NodeState{Ready: true}, false, true},
		{"both are low", low, NodeState{Ready: true, level: low}, true, true},
		{"the own disk is lower", full, NodeState{Ready: true, level: low}, false, true},
		{"both are about to fill", full, NodeState{Ready: true, level: full}, true, false},
	} {
		all := []NodeState{{Self: true, level: tc.own}, tc.peer}
		for i, want := range []bool{tc.toSelf, tc.toPeer} {
			if got := all[i].isAvailable() && !decideLacksRoom(all[i], all); got != want {
				t.Errorf("%s: repository %d receives WAL: %v", tc.name, i+1, got)
			}
		}
	}
}
