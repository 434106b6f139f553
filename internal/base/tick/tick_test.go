package tick

import (
	"testing"
	"time"
)

func TestNext(t *testing.T) {
	boundary := time.Unix(1000, 0)
	for after, want := range map[time.Duration]time.Duration{
		-time.Millisecond: 10 * time.Second, // early
		0:                 10 * time.Second,
		4 * time.Second:   10 * time.Second,
		6 * time.Second:   20 * time.Second, // after slow work
	} {
		if got := Next(boundary.Add(after), 10*time.Second).Sub(boundary); got != want {
			t.Errorf("%s after a full moment the next is %s after it, want %s", after, got, want)
		}
	}
}
