package gatekeeper

import (
	"testing"
	"time"

	"pgha/internal/pg/haproxy"
)

func TestVouchingPlan(t *testing.T) {
	now := time.Now()
	for _, tc := range []struct {
		name, workers  string
		filledFor, age time.Duration
		renew, resend  bool
	}{
		{name: "nothing has changed", workers: "7", filledFor: time.Hour, age: time.Second},
		{name: "the entries expire soon", workers: "7", filledFor: time.Hour, age: vouchInterval, renew: true},
		{name: "the entries have expired", workers: "7", filledFor: time.Hour, age: haproxy.RoleTTL, renew: true, resend: true},
		{name: "a new route", workers: "7", filledFor: time.Second, renew: true, resend: true},
		{name: "a reload", workers: "7 8", filledFor: time.Hour, renew: true, resend: true},
		{name: "unknown workers", filledFor: time.Hour, renew: true, resend: true},
	} {
		v := vouching{workers: "7", since: now.Add(-tc.filledFor), renewedAt: now.Add(-tc.age)}
		if renew, resend := v.plan(tc.workers, now); renew != tc.renew || resend != tc.resend {
			t.Errorf("%s: renew %t and resend %t, want %t and %t", tc.name, renew, resend, tc.renew, tc.resend)
		}
	}
}
