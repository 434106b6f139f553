package daemon

import (
	"context"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"pgha/api"
	"pgha/internal/model/cluster"
	"pgha/internal/ops/switchover"
	"pgha/systemd"
)

// fitMembers are a primary n1, a replica n2 in sync, and a witness.
func fitMembers() []switchover.Member {
	return []switchover.Member{
		{MemberStatus: api.MemberStatus{Name: "n1", Role: cluster.RoleData, Reachable: true, Postgres: api.Primary, Timeline: 3}},
		{MemberStatus: api.MemberStatus{Name: "n2", Role: cluster.RoleData, Reachable: true, Postgres: api.Replica, Timeline: 3, Sync: true}, Streaming: true},
		{MemberStatus: api.MemberStatus{Name: "w", Role: cluster.RoleWitness, Reachable: true}},
	}
}

func TestDecideStop(t *testing.T) {
	for _, c := range []struct {
		name     string
		with     func(*switchover.Observation)
		to, why  string
		selfName string
	}{
		{"the primary", func(*switchover.Observation) {}, "n2", "", "n1"},
		{"a replica", func(*switchover.Observation) {}, "", "", "n2"},
		{"no primary", func(o *switchover.Observation) { o.Leader = "" }, "", "", "n1"},
		{"nobody fit", func(o *switchover.Observation) { o.Members[1].Streaming = false }, "", "nobody can take over", "n1"},
		{"paused", func(o *switchover.Observation) { o.Paused = true }, "", "paused", "n1"},
	} {
		t.Run(c.name, func(t *testing.T) {
			o := switchover.Observation{Leader: "n1", Members: fitMembers()}
			c.with(&o)
			to, why := decideStop(c.selfName, o)
			if to != c.to || (why == "") != (c.why == "") || !strings.Contains(why, c.why) {
				t.Errorf("%q, %q; want %q, %q", to, why, c.to, c.why)
			}
		})
	}
}

// A disk that is slow to write a checkpoint leaves all of its time to the hand-over.
func TestStepDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slow := func(ctx context.Context) error {
			<-ctx.Done()
			return ctx.Err()
		}
		began, left := time.Now(), time.Duration(0)
		err := stepDown(t.Context(), slow, func(ctx context.Context) error {
			end, _ := ctx.Deadline()
			left = time.Until(end)
			return slow(ctx)
		})
		if took := time.Since(began); err == nil || left != stopHandOver || took != stopCheckpoint+stopHandOver {
			t.Errorf("the hand-over had %s, all has taken %s: %v", left, took, err)
		}
	})
}

// systemd must not kill a daemon that still stops PostgreSQL.
func TestStopFitsUnit(t *testing.T) {
	unit, err := systemd.UnitText(systemd.Unit{Binary: "/usr/bin/pgha"})
	if err != nil {
		t.Fatal(err)
	}
	var seconds int
	if _, err := fmt.Sscanf(regexp.MustCompile(`TimeoutStopSec=\d+`).FindString(string(unit)), "TimeoutStopSec=%d", &seconds); err != nil {
		t.Fatal(err)
	}
	if limit, most := time.Duration(seconds)*time.Second, stopCheckpoint+stopHandOver+stopPrograms; limit <= most {
		t.Errorf("the unit gives a stop %s, which may take %s and etcd's end", limit, most)
	}
}
