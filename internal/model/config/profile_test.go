package config

import (
	"strings"
	"testing"
	"time"

	"pgha/internal/gate"
	"pgha/internal/model/cluster"
)

func TestProfiles(t *testing.T) {
	var last time.Duration
	for _, name := range cluster.Profiles {
		if err := validateProfile(name); err != nil {
			t.Error(err)
		}
		if p := gate.TimersFor(name).Promise; p < last {
			t.Errorf("profile %s promises %s, less than the one before", name, p)
		} else {
			last = p
		}
	}
	if err := validateProfile("slow"); err == nil || !strings.Contains(err.Error(), "use one of fast, instant, steady, wide") {
		t.Errorf("an unknown profile: %v", err)
	}
}

func TestValidateTimers(t *testing.T) {
	type timers struct {
		gate                       gate.Timers
		election, ttl, loop, retry time.Duration
	}
	for _, tc := range []struct {
		name   string
		change func(*timers)
		want   string
	}{
		{"as they are", func(*timers) {}, ""},
		{"no room for beats", func(x *timers) { x.gate.Promise = 4 * x.gate.RenewInterval / 2 }, "three renewals"},
		{"ttl too short", func(x *timers) { x.ttl = 44 * time.Second }, "ttl of 44s"},
		{"a promise as long as retry_timeout", func(x *timers) { x.gate.Promise = 20 * time.Second }, "retry_timeout of 20s"},
		{"an election as long as the promise", func(x *timers) { x.election = x.gate.Promise }, "an etcd election"},
		{"no loop_wait", func(x *timers) { x.loop = 0 }, "loop_wait"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			x := timers{gate.TimersFor("fast"), EtcdElectionTimeout, 60 * time.Second, 5 * time.Second, 20 * time.Second}
			tc.change(&x)
			err := validateTimers(x.gate, x.election, x.ttl, x.loop, x.retry)
			if tc.want == "" && err != nil || tc.want != "" && (err == nil || !strings.Contains(err.Error(), tc.want)) {
				t.Errorf("%v, want %q", err, tc.want)
			}
		})
	}
}
