package kernel

import (
	"testing"
	"time"
)

func TestGone(t *testing.T) {
	const limit = 10 * time.Second
	for _, tc := range []struct {
		name string
		s    Session
		want bool
	}{
		{"idle for an hour", Session{Heard: time.Hour}, false},
		{"idle for an hour, and now a short cut", Session{Heard: time.Hour, Tries: 3, Pause: 1600 * time.Millisecond}, false},
		{"idle for a while, and then cut off for seven seconds", Session{Heard: 12 * time.Second, Tries: 5, Pause: 6400 * time.Millisecond, Next: 5600 * time.Millisecond}, false},
		{"idle for a while, and then lost", Session{Heard: 15 * time.Second, Tries: 5, Pause: 6400 * time.Millisecond, Next: 2400 * time.Millisecond}, true},
		{"just lost", Session{Heard: 5 * time.Second, Tries: 4, Pause: 3 * time.Second}, false},
		{"lost", Session{Heard: 12 * time.Second, Tries: 5, Pause: 6 * time.Second}, true},
		{"the last try was answered and confirmed nothing", Session{Heard: 50 * time.Second, Tries: 9, Pause: time.Minute}, false},
		{"asked for an hour, and it answers", Session{Asks: true, Heard: 2 * time.Minute, Tries: 1, Pause: time.Second}, false},
		{"asked for a while, lost now", Session{Asks: true, Heard: 11 * time.Second, Tries: 3, Pause: time.Second}, true},
	} {
		if got := tc.s.Gone(limit); got != tc.want {
			t.Errorf("%s: %t", tc.name, got)
		}
	}
}
