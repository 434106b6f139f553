package localrepo

import (
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/ops/backup/repository"
)

func TestArchiveStallDetection(t *testing.T) {
	var r archiveStall
	now := time.Now()
	for _, tc := range []struct {
		name    string
		after   time.Duration
		waiting int
		last    string
		want    bool
	}{
		{"the first look", 0, 3, "1", false},
		{"a minute later one more is stored", repository.PeerSilenceTimeout, 3, "2", false},
		{"some seconds later", repository.PeerSilenceTimeout + time.Second, 4, "2", false},
		{"none was stored for a minute", 2 * repository.PeerSilenceTimeout, 5, "2", false},
		{"nor for longer than PostgreSQL waits", repository.PeerSilenceTimeout + archiveStallTimeout, 5, "2", true},
		{"all are stored", 2*repository.PeerSilenceTimeout + time.Second, 0, "7", false},
		{"one waits for the first time", 4 * repository.PeerSilenceTimeout, 0, "7", false},
		{"it has not waited for long", 4*repository.PeerSilenceTimeout + time.Second, 1, "7", false},
	} {
		if got := r.isStalled(&api.ArchiveReport{Waiting: tc.waiting, Last: tc.last}, now.Add(tc.after)); got != tc.want {
			t.Errorf("%s: %v", tc.name, got)
		}
	}
}

func TestReplacedHostNeedsNewRepository(t *testing.T) {
	var r repository.Readiness
	tokens := joinTokens{}
	tokens.markReplaced([]cluster.Member{{Name: "n1"}, {Name: "n2", TokenID: "a"}}, &r)
	tokens.markReplaced([]cluster.Member{{Name: "n1"}}, &r)
	tokens.markReplaced([]cluster.Member{{Name: "n1"}, {Name: "n2", TokenID: "b"}}, &r)
	if !r.IsReady("n1") || r.IsReady("n2") || !r.CanPrepare("n2") {
		t.Errorf("n1 is ready: %t; n2 is ready: %t, can be prepared: %t", r.IsReady("n1"), r.IsReady("n2"), r.CanPrepare("n2"))
	}
}
