//go:build integration || full

package recovery

import (
	"testing"

	"pgha/internal/node"
	"pgha/internal/pg/patroni"
)

// TestKnownFrom: what a stopped member's database holds may be of before what this
// node has noted.
func TestKnownFrom(t *testing.T) {
	n := newAlone(t)
	keys := map[string][]byte{patroni.Prefix(n.Config.Cluster) + patroni.KeyLeader: []byte("n2")}
	for revision, want := range map[int64]string{9: "n1", 10: "n2", 11: "n2"} {
		if k := n.knownFrom(keys, revision, node.KnownState{Revision: 10, Leader: "n1"}); k.Leader != want {
			t.Errorf("at revision %d: %q leads, want %q", revision, k.Leader, want)
		}
	}
}
