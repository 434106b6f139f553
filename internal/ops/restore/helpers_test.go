package restore

import (
	"testing"

	"pgha/tests/wait"
)

func TestMain(m *testing.M) { wait.ExitWithoutLeaks(m.Run()) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
