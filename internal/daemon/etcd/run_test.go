package etcd

import (
	"log/slog"
	"testing"

	"pgha/internal/model/cluster"
	"pgha/internal/model/config"
	"pgha/internal/node"
)

func TestDescribeQuorumWait(t *testing.T) {
	l := newBareLocal()
	if got := l.DescribeQuorumWait(); got != "starting this member" {
		t.Errorf("nothing is known: %s", got)
	}
	l.n.SetWorld(node.World{Members: []cluster.Member{{Name: "n1"}, {Name: "n2"}, {Name: "w"}}})
	if got := l.DescribeQuorumWait(); got != "a quorum of its voters must be up (n1, n2, w)" {
		t.Errorf("of three: %s", got)
	}
}

func newBareLocal() *Local {
	return New(node.New(config.Paths{}, config.Default(), config.State{}, slog.New(slog.DiscardHandler), node.Deps{}), Deps{})
}
