package clients

import (
	"testing"
	"time"
)

func second(n int) time.Time { return time.Unix(int64(n), 0) }

// acksAt returns writes whose number is also their time in seconds.
func acksAt(seconds ...int) []ack {
	var acks []ack
	for _, n := range seconds {
		acks = append(acks, ack{n, second(n)})
	}
	return acks
}

func TestLongestGapOfProcess(t *testing.T) {
	for name, c := range map[string]struct {
		acks []ack
		want time.Duration
	}{
		"from the last write before the fault": {acksAt(1, 9, 16, 19), 7 * time.Second},
		"a second pause":                       {acksAt(9, 12, 13, 19), 6 * time.Second},
		"a new process":                        {acksAt(15, 16, 19), 5 * time.Second},
		"a hang after a write":                 {acksAt(9, 11), 9 * time.Second},
		"no write":                             {nil, 10 * time.Second},
	} {
		if got := longestGap(c.acks, second(10), second(20)); got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}

func TestSteadyRunOfWrites(t *testing.T) {
	unbroken := acksAt(1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12)
	if !hasSteadyRun(unbroken, second(0)) {
		t.Error("twelve successes in a row are not steady")
	}
	if hasSteadyRun(unbroken, second(1)) {
		t.Error("a write before the period counts")
	}
	if hasSteadyRun(acksAt(1, 2, 3, 4, 5, 6, 8, 9, 10, 11, 12, 13, 15), second(0)) {
		t.Error("a client that fails every seventh write is steady")
	}
}
