package patroni

import "testing"

const (
	testScope    = "lab-one"
	testUser     = "pgha"
	testPassword = `p"a'ss: #{on} \1`
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
