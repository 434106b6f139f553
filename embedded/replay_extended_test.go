//go:build full && extended

package embedded

import (
	"sync"
	"testing"

	"go.etcd.io/raft/v3/raftpb"

	"pgha/tests/kit/must"
)

// TestCampaignDuringReplay makes a member campaign while it replays its log. With etcd's default SnapshotCount, it crashes within a
// few rounds with "error scanning unapplied entries".
func TestCampaignDuringReplay(t *testing.T) {
	cfg, _ := stoppedMemberWithData(t)
	for round := range 25 {
		ctx := testContext(t)
		s, err := Start(ctx, cfg)
		must.Succeed(t, err)
		id := uint64(s.es.MemberID())
		var campaigns sync.WaitGroup
		campaigns.Go(func() {
			for s.es.Leader() == 0 && s.checkRunning() == nil && ctx.Err() == nil {
				_ = s.es.Process(ctx, &raftpb.Message{Type: raftpb.MsgTimeoutNow.Enum(), From: &id, To: &id}) // it is repeated
			}
		})
		if err := s.WaitReady(ctx); err != nil {
			t.Fatalf("round %d: %v", round, err)
		}
		campaigns.Wait()
		s.Stop()
	}
}
