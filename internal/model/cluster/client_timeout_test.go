package cluster

import (
	"os"
	"strings"
	"syscall"
	"testing"
)

func TestJoinTimeoutNamesFirewall(t *testing.T) {
	for cause, want := range map[error]bool{os.ErrDeadlineExceeded: true, syscall.ECONNREFUSED: false} {
		err := combineFailures([]failedAttempt{{"10.0.0.11:8432", newError(CodeUnreachable, "%s", cause).withCause(cause)}})
		if strings.Contains(err.Error(), "pgha firewall show") != want {
			t.Errorf("%v: want the firewall hint: %t", err, want)
		}
	}
}
