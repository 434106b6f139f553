package ops

import (
	"testing"
	"time"
)

func TestCopyMeter(t *testing.T) {
	now := time.Now()
	m := NewCopyMeter(now)
	for _, step := range []struct {
		copied float64
		want   string
	}{
		{0.5, "50 % copied, about 10s left"},
		{0.5, "50 % copied, unchanged for 10s"},
		{0.5, "50 % copied, unchanged for 20s"},
		{0.8, "80 % copied, about 10s left"},
		{0.25, "25 % copied, about 30s left"}, // a second attempt
	} {
		now = now.Add(ProgressInterval)
		if got := m.Describe(step.copied, now); got != step.want {
			t.Errorf("got %q, want %q", got, step.want)
		}
	}
}
