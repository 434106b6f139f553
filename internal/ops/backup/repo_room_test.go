package backup

import (
	"testing"
	"time"

	"pgha/internal/base/diskuse"
)

func TestSpikeOnPeerDoesNotCountAsFull(t *testing.T) {
	var room repoRoom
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
