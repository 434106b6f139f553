package memo

import (
	"errors"
	"testing"
)

func TestCache(t *testing.T) {
	var r Cache[int, int]
	calls := 0
	double := func(n int) func() (int, error) {
		return func() (int, error) { calls++; return 2 * n, nil }
	}
	for range 2 {
		for n := range maxEntries {
			if got, err := r.Get(n, double(n)); got != 2*n || err != nil {
				t.Fatalf("%d: %d, %v", n, got, err)
			}
		}
	}
	if calls != maxEntries {
		t.Errorf("asked %d times for %d results", calls, maxEntries)
	}
	for n := range 10 * maxEntries {
		_, _ = r.Get(n, double(n))
	}
	if len(r.entries) > maxEntries {
		t.Errorf("%d are kept, more than %d", len(r.entries), maxEntries)
	}
	failed := errors.New("failed")
	if _, err := r.Get(-1, func() (int, error) { return 0, failed }); !errors.Is(err, failed) {
		t.Errorf("got %v", err)
	}
	if got, err := r.Get(-1, double(-1)); got != -2 || err != nil {
		t.Errorf("a failure was kept: %d, %v", got, err)
	}
}
