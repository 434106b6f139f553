//go:build integration || full

package recovery

import (
	"testing"

	"pgha/internal/node"
	"pgha/internal/pg/patroni"
)

// A stopped member's database may be older than the state that this node recorded.
func TestUpdateLastKnownIgnoresStaleKeys(t *testing.T) {
	n := newTestNode(t)
	keys := map[string][]byte{patroni.Prefix(n.Config.Cluster) + patroni.KeyLeader: []byte("n2")}
	for revision, want := range map[int64]string{9: "n1", 10: "n2", 11: "n2"} {
		if k := n.updateLastKnown(keys, revision, node.KnownState{Revision: 10, Leader: "n1"}); k.Leader != want {
			t.Errorf("at revision %d: %q leads, want %q", revision, k.Leader, want)
		}
	}
}
