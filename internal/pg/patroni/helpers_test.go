package patroni

import "testing"

const (
	labScope = "lab-one"
	labUser  = "pgha"
	labPass  = `p"a'ss: #{on} \1`
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
