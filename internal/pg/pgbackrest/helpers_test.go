package pgbackrest

import (
	"errors"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"
)

// checkError requires an [Error] whose message contains want.
func checkError(t *testing.T, err error, want string) {
	t.Helper()
	var e *Error
	if !errors.As(err, &e) || !strings.Contains(e.Message, want) {
		t.Errorf("got the error %v, want one with %q", err, want)
	}
}

// testTimeout allows for a busy machine.
const testTimeout = 2 * time.Minute

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// waitFor polls until cond holds.
func waitFor(t *testing.T, description string, cond func() bool) {
	t.Helper()
	for deadline := time.Now().Add(testTimeout); !cond(); time.Sleep(50 * time.Millisecond) {
		if time.Now().After(deadline) {
			t.Fatalf("gave up waiting for %s", description)
		}
	}
}
