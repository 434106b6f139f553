package archiving

import (
	"testing"
	"time"
)

const gb = 1 << 30

func TestDecideTimeUntilPause(t *testing.T) {
	for _, tc := range []struct {
		name        string
		backlog     uint64
		age         time.Duration
		free, total uint64
		want        time.Duration
	}{
		{"nothing waits", 0, time.Hour, 5 * gb, 100 * gb, 0},
		{"there is room", 20 * gb, time.Hour, 31 * gb, 100 * gb, 0},
		{"it has just begun to wait", 20 * gb, time.Minute, 25 * gb, 100 * gb, 0},
		{"10 GB are left, at 20 an hour", 20 * gb, time.Hour, 25 * gb, 100 * gb, 30 * time.Minute},
		{"nothing is left", 20 * gb, time.Hour, 5 * gb, 100 * gb, time.Second},
		{"other files have filled a large disk", 5 * gb, time.Hour, 30 * gb, 300 * gb, 2 * time.Hour},
		{"hardly anything is written", 1, time.Hour, 25 * gb, 100 * gb, maxTimeUntilPause},
		{"the disk cannot be read", 20 * gb, time.Hour, 0, 0, 0},
	} {
		if got := decideTimeUntilPause(tc.backlog, tc.age, tc.free, tc.total); (got - tc.want).Abs() > time.Minute {
			t.Errorf("%s: %s, want %s", tc.name, got, tc.want)
		}
	}
}
