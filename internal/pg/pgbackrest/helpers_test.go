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
