package check

import (
	"errors"
	"testing"

	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops/restore/sidecopy"
)

func TestDecideChecker(t *testing.T) {
	healthy, full := node.Result[sidecopy.Status]{}, node.Result[sidecopy.Status]{Err: cluster.Errorf(cluster.CodeConflict, "no room")}
	unreachable := node.Result[sidecopy.Status]{Err: errors.New("no route")}
	for _, tc := range []struct {
		name   string
		n1, n2 node.Result[sidecopy.Status] // n1 is the primary
		want   string
	}{
		{"the replica's", healthy, healthy, "n2"},
		{"the primary's has room", healthy, full, "n1"},
		{"none has: the replica's compares checksums", full, full, "n2"},
		{"the replica's is away, and the primary's has no room", full, unreachable, "n1"},
		{"all are away", unreachable, unreachable, ""},
	} {
		name, err := decideChecker(sidecopy.Survey{Leader: "n1", DataNodes: []string{"n1", "n2"},
			Statuses: map[string]node.Result[sidecopy.Status]{"n1": tc.n1, "n2": tc.n2}})
		if name != tc.want || (err != nil) != (tc.want == "") {
			t.Errorf("%s: %q, %v", tc.name, name, err)
		}
	}
}
