package postgres

import "testing"

func TestWaitsForStandby(t *testing.T) {
	for _, tc := range []struct {
		names string
		want  bool
	}{
		{"", false}, {"n2", true}, {`"n2"`, true}, {"N2", true}, {"n22", false}, {"*", true}, {`"n 2"`, false},
		{"2 (n3, n2)", true}, {`ANY 1 ("n3","n2")`, true}, {"FIRST 1 (n3)", false}, {`"`, false},
	} {
		if got := WaitsForStandby(tc.names, "n2"); got != tc.want {
			t.Errorf("%q: %v", tc.names, got)
		}
	}
}
