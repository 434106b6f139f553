package ops

import (
	"testing"
	"time"
)

func TestFormatCopyProgress(t *testing.T) {
	for done, want := range map[float64]string{0.25: "25 % are copied, about 30s are left", 0.002: "less than 1 % is copied"} {
		if got := FormatCopyProgress(done, 10*time.Second); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
