package programs

import (
	"testing"
	"time"

	"pgha/internal/pg/patroni"
	"pgha/supervisor"
)

func TestIsFailingToImport(t *testing.T) {
	now, failed := time.Now(), &supervisor.ExitStatus{Code: patroni.ImportFailed}
	for name, c := range map[string]struct {
		status supervisor.Status
		want   bool
	}{
		"never exited":       {supervisor.Status{PID: 7, StartedAt: now}, false},
		"another failure":    {supervisor.Status{LastExit: &supervisor.ExitStatus{Code: 1}}, false},
		"between two starts": {supervisor.Status{LastExit: failed}, true},
		"during a start":     {supervisor.Status{LastExit: failed, PID: 7, StartedAt: now.Add(-time.Second)}, true},
		"after the repair":   {supervisor.Status{LastExit: failed, PID: 7, StartedAt: now.Add(-time.Minute)}, false},
	} {
		if got := isFailingToImport(c.status, now); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
