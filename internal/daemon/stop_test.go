package daemon

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pgha/api"
	"pgha/internal/base/poll"
	"pgha/internal/base/stall"
	"pgha/internal/model/cluster"
	"pgha/internal/ops/switchover"
	"pgha/systemd"
)

// healthyMembers returns a primary n1, a synchronous replica n2 and a witness.
func healthyMembers() []switchover.Member {
	return []switchover.Member{
		{MemberStatus: api.MemberStatus{Name: "n1", Role: cluster.RoleData, Reachable: true, Postgres: api.Primary, Timeline: 3}},
		{MemberStatus: api.MemberStatus{Name: "n2", Role: cluster.RoleData, Reachable: true,
			Postgres: api.Replica, Timeline: 3, Sync: true}, Streaming: true},
		{MemberStatus: api.MemberStatus{Name: "w", Role: cluster.RoleWitness, Reachable: true}},
	}
}

func TestDecideStop(t *testing.T) {
	for _, c := range []struct {
		name           string
		modify         func(*switchover.Observation)
		target, reason string
		selfName       string
	}{
		{"the primary", func(*switchover.Observation) {}, "n2", "", "n1"},
		{"a replica", func(*switchover.Observation) {}, "", "", "n2"},
		{"no primary", func(o *switchover.Observation) { o.Leader = "" }, "", "", "n1"},
		{"nobody fit", func(o *switchover.Observation) { o.Members[1].Streaming = false }, "", "no replica can take over", "n1"},
		{"paused", func(o *switchover.Observation) { o.Paused = true }, "", "paused", "n1"},
	} {
		t.Run(c.name, func(t *testing.T) {
			o := switchover.Observation{Leader: "n1", Members: healthyMembers()}
			c.modify(&o)
			target, reason := decideStop(c.selfName, o)
			if target != c.target || (reason == "") != (c.reason == "") || !strings.Contains(reason, c.reason) {
				t.Errorf("%q, %q; want %q, %q", target, reason, c.target, c.reason)
			}
		})
	}
}

func TestStepDownEndsOnlyStuckWork(t *testing.T) {
	stuck := func(ctx context.Context) error {
		<-ctx.Done()
		return ctx.Err()
	}
	slow := func(ctx context.Context) error {
		for start := time.Now(); time.Since(start) < time.Hour && poll.Sleep(ctx, 10*time.Second); {
			stall.Advance(ctx)
		}
		return ctx.Err()
	}
	for name, c := range map[string]struct {
		checkpoint, switchOver func(context.Context) error
		takes                  time.Duration
		err                    error
	}{
		"slow":             {slow, slow, 2 * time.Hour, nil},
		"stuck checkpoint": {stuck, slow, stopCheckpointLimit + time.Hour, nil},
		"stuck":            {stuck, stuck, stopCheckpointLimit + stopSwitchoverLimit, stall.ErrStalled},
	} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			err := stepDown(t.Context(), c.checkpoint, c.switchOver)
			if took := time.Since(start); !errors.Is(err, c.err) || took != c.takes {
				t.Errorf("%s: ended after %s: %v", name, took, err)
			}
		})
	}
}

// systemd must not kill a daemon that is still stopping PostgreSQL.
func TestStopFitsUnitTimeout(t *testing.T) {
	unit, err := systemd.UnitText(systemd.Unit{Binary: "/usr/bin/pgha"})
	if err != nil {
		t.Fatal(err)
	}
	var seconds int
	if _, err := fmt.Sscanf(regexp.MustCompile(`TimeoutStopSec=\d+`).FindString(string(unit)), "TimeoutStopSec=%d", &seconds); err != nil {
		t.Fatal(err)
	}
	const worstCase = stopCheckpointLimit + stopSwitchoverLimit + stopProcessesLimit
	if limit := min(time.Duration(seconds)*time.Second, stopExtension); limit <= worstCase {
		t.Errorf("the unit gives a stop %s, which may take %s and etcd's end", limit, worstCase)
	}
}
