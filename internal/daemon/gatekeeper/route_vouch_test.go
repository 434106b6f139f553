package gatekeeper

import (
	"testing"
	"time"

	"pgha/internal/pg/haproxy"
)

func TestVouchingPlan(t *testing.T) {
	now := time.Now()
	for _, tc := range []struct {
		name           string
		workers        []int
		filledFor, age time.Duration
		renew, resend  bool
	}{
		{name: "nothing has changed", workers: []int{7}, filledFor: time.Hour, age: time.Second},
		{name: "the entries expire soon", workers: []int{7}, filledFor: time.Hour, age: vouchInterval, renew: true},
		{name: "the entries have expired", workers: []int{7}, filledFor: time.Hour, age: haproxy.RoleTTL, renew: true, resend: true},
		{name: "a new route", workers: []int{7}, filledFor: time.Second, renew: true, resend: true},
		{name: "a reload", workers: []int{7, 8}, filledFor: time.Hour, renew: true, resend: true},
		{name: "unknown workers", filledFor: time.Hour, renew: true, resend: true},
	} {
		v := vouching{workers: []int{7}, since: now.Add(-tc.filledFor), renewedAt: now.Add(-tc.age)}
		if renew, resend := v.plan(tc.workers, now); renew != tc.renew || resend != tc.resend {
			t.Errorf("%s: renew %t and resend %t, want %t and %t", tc.name, renew, resend, tc.renew, tc.resend)
		}
	}
}
