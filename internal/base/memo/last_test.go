package memo

import (
	"errors"
	"testing"
)

func TestLast(t *testing.T) {
	var last Last[[]int, int]
	calls := 0
	first := func(in []int) (int, error) {
		calls++
		if len(in) == 0 {
			return 0, errors.New("empty")
		}
		return in[0], nil
	}
	for _, step := range []struct {
		name        string
		in          []int
		want, calls int
	}{
		{name: "first input", in: []int{7}, want: 7, calls: 1},
		{name: "equal input", in: []int{7}, want: 7, calls: 1},
		{name: "other input", in: []int{8}, want: 8, calls: 2},
		{name: "error", calls: 3},
		{name: "error again", calls: 4},
	} {
		if got, err := last.Get(step.in, first); got != step.want || calls != step.calls {
			t.Errorf("%s: %d (%v) after %d calls, want %d after %d", step.name, got, err, calls, step.want, step.calls)
		}
	}
}
