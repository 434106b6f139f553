package ops

import (
	"testing"
	"time"
)

func TestFormatCopyProgress(t *testing.T) {
	for done, want := range map[float64]string{0.25: "25 % copied, about 30s left", 0.002: "less than 1 % copied"} {
		if got := FormatCopyProgress(done, 10*time.Second); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
