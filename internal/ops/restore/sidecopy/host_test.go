package sidecopy

import (
	"errors"
	"strings"
	"testing"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/node"
	"pgha/internal/ops/restore/target"
	"pgha/tests/kit/restoretest"
)

func TestDecideHost(t *testing.T) {
	at := target.Target{At: restoretest.Date(t, "2026-12-21 14:02:59+00")}
	healthy, off := node.Result[Status]{}, node.Result[Status]{Err: cluster.Errorf(cluster.CodeConflict, "backups are off")}
	unreachable := node.Result[Status]{Err: errors.New("no route")}
	withSide := func(to target.Target) node.Result[Status] {
		return node.Result[Status]{Value: Status{Beside: &api.Beside{Node: "n2", To: to.String()}}}
	}
	for _, tc := range []struct {
		name     string
		to       target.Target
		leader   string
		n1, n2   node.Result[Status]
		want     string
		existing bool
		err      string
	}{
		{name: "the replica's", to: at, leader: "n1", n1: healthy, n2: healthy, want: "n2"},
		{name: "whoever is first without a primary", to: at, n1: healthy, n2: healthy, want: "n1"},
		{name: "the primary's if the replica's cannot", to: at, leader: "n1", n1: healthy, n2: unreachable, want: "n1"},
		{name: "nobody: why the replica's cannot", to: at, leader: "n1", n1: off, n2: unreachable, err: "n2: no route"},
		{name: "off", to: at, leader: "n2", n1: off, n2: off, err: "backups are off"},
		{name: "it is there", to: at, leader: "n1", n1: healthy, n2: withSide(at), want: "n2", existing: true},
		{name: "it is there, on what is the primary by now", to: at, leader: "n2",
			n1: healthy, n2: withSide(at), want: "n2", existing: true},
		{name: "another one is there", to: at, leader: "n2", n1: healthy, n2: withSide(target.Target{Point: "p"}),
			err: "n2 already has a temporary instance as of point:p"},
		{name: "what was the newest state", leader: "n1", n1: healthy, n2: withSide(target.Target{}),
			err: "n2 already has a temporary instance as of latest"},
	} {
		name, existing, err := decideHost(Survey{To: tc.to, Leader: tc.leader, DataNodes: []string{"n1", "n2"},
			Statuses: map[string]node.Result[Status]{"n1": tc.n1, "n2": tc.n2}})
		hasWrongError := (err == nil) != (tc.err == "") || (err != nil && !strings.Contains(err.Error(), tc.err))
		if hasWrongError || name != tc.want || (existing != nil) != tc.existing {
			t.Errorf("%s: %q, %v, %v", tc.name, name, existing, err)
		}
	}
}
