package kernel

import (
	"testing"
	"time"
)

func TestIsPeerDead(t *testing.T) {
	const limit = 10 * time.Second
	for _, tc := range []struct {
		name string
		s    Session
		want bool
	}{
		{"idle for an hour", Session{SinceLastAck: time.Hour}, false},
		{"idle for an hour, and now a short cut", Session{SinceLastAck: time.Hour, Retries: 3, RTO: 1600 * time.Millisecond}, false},
		{"idle for a while, and then cut off for seven seconds",
			Session{SinceLastAck: 12 * time.Second, Retries: 5, RTO: 6400 * time.Millisecond, NextRetry: 5600 * time.Millisecond}, false},
		{"idle for a while, and then lost",
			Session{SinceLastAck: 15 * time.Second, Retries: 5, RTO: 6400 * time.Millisecond, NextRetry: 2400 * time.Millisecond}, true},
		{"just lost", Session{SinceLastAck: 5 * time.Second, Retries: 4, RTO: 3 * time.Second}, false},
		{"lost", Session{SinceLastAck: 12 * time.Second, Retries: 5, RTO: 6 * time.Second}, true},
		{"the last try was answered and confirmed nothing", Session{SinceLastAck: 50 * time.Second, Retries: 9, RTO: time.Minute}, false},
		{"asked for an hour, and it answers", Session{Probing: true, SinceLastAck: 2 * time.Minute, Retries: 1, RTO: time.Second}, false},
		{"asked for a while, lost now", Session{Probing: true, SinceLastAck: 11 * time.Second, Retries: 3, RTO: time.Second}, true},
	} {
		if got := tc.s.IsPeerDead(limit); got != tc.want {
			t.Errorf("%s: %t", tc.name, got)
		}
	}
}
