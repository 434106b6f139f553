package gatekeeper

import (
	"errors"
	"testing"
	"time"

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
