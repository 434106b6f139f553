package gatekeeper

import (
	"errors"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/gate"
	"pgha/internal/node"
	"pgha/internal/pg/haproxy"
)

func TestPrimaryPath(t *testing.T) {
	var path primaryPath
	start := time.Now()
	for second, step := range []struct {
		name, primary              string
		connectErrors              uint64
		inContact, blocked, probed bool
		failingFor                 time.Duration
	}{
		{"healthy", "n1", 0, true, false, false, 0},
		{"replication stops for another reason", "n1", 0, false, false, true, 0},
		{"only new connections fail", "n1", 1, true, true, true, 0},
		{"the clients have gone elsewhere", "n1", 1, true, true, true, time.Second},
		{"repaired", "n1", 1, true, false, true, 0},
		{"healthy again", "n1", 1, true, false, false, 0},
		{"the primary dies", "n1", 1, false, true, true, 0},
		{"the next one starts afresh", "n3", 0, false, true, true, 0},
		{"and stays unreachable", "n3", 0, false, true, true, time.Second},
		{"no primary", "", 0, false, true, false, 0},
	} {
		var fault error
		probed := path.needsProbe(haproxy.ServerStat{Server: step.primary, ConnectErrors: step.connectErrors}, step.inContact)
		if probed && step.blocked {
			fault = errors.New("blocked")
		}
		if got := path.record(fault, start.Add(time.Duration(second)*time.Second)); probed != step.probed || got != step.failingFor {
			t.Errorf("%s: probed %t, failing for %s", step.name, probed, got)
		}
	}
}

func TestPathIsCheckedWhileClientsAreServed(t *testing.T) {
	open := gate.Status{Owner: "n1", State: gate.Open}
	for name, tc := range map[string]struct {
		status gate.Status
		world  node.World
		want   bool
	}{
		"another node serves":                      {open, node.World{}, true},
		"this node serves":                         {gate.Status{Owner: "n2", State: gate.Open}, node.World{}, false},
		"a promotion runs":                         {gate.Status{Owner: "n1", State: gate.Promoting}, node.World{}, false},
		"a restore holds the clients":              {open, node.World{Restoring: &api.Restoring{}}, false},
		"the replicas follow the restored primary": {open, node.World{Restoring: &api.Restoring{Serves: true}}, true},
		"an upgrade holds the clients":             {open, node.World{Major: &api.MajorUpgrade{}}, false},
		"the replicas copy the new version":        {open, node.World{Major: &api.MajorUpgrade{Serves: true}}, true},
	} {
		if got := shouldOtherNodeServe("n2", tc.status, tc.world); got != tc.want {
			t.Errorf("%s: got %t, want %t", name, got, tc.want)
		}
	}
}
