package postgres

import (
	"strings"
	"testing"
	"time"
)

func TestStuckReplicaReason(t *testing.T) {
	const removed = "requested WAL segment 00000001000000000000000B has already been removed"
	const truncated = "could not read from WAL segment 000000080000000000000037, LSN 0/37004000, offset 16384: read 1376 of 8192"
	now := time.Date(2026, 3, 1, 10, 1, 0, 0, time.UTC)
	log := func(text string, seconds ...int) string {
		var b strings.Builder
		for _, s := range seconds {
			b.WriteString(now.Add(-time.Duration(s)*time.Second).Format(logTimeLayout) + " UTC [60] " + text + "\n")
		}
		return b.String()
	}
	removedLine := "FATAL:  could not receive data from WAL stream: ERROR:  " + removed
	for _, c := range []struct{ name, log, want string }{
		{"nothing said", "", ""},
		{"refused for long", log(removedLine, 40, 35, 30, 25, 20, 15, 10, 5), removed},
		{"refused while the clock was ahead", log(removedLine, -3600, -3700), ""},
		{"refused for a moment", log(removedLine, 10, 5), ""},
		{"it has found its way", log(removedLine, 55, 50, 45, 40, 35, 30, 25, 20), ""},
		{"long ago", log(removedLine, 300, 200, 100), ""},
		{"its primary is away", log("FATAL:  could not connect to the primary server", 40, 20, 5), ""},
		{"another timeline", log("LOG:  new timeline 3 forked off current database system timeline 2 before current recovery point 0/5000098", 40, 20, 5),
			"new timeline 3 forked off current database system timeline 2 before current recovery point 0/5000098"},
		{"its own WAL has diverged", log("LOG:  record with incorrect prev-link 0/1 at 0/30000A0", 40, 20, 5),
			"record with incorrect prev-link 0/1 at 0/30000A0"},
		{"its own WAL is truncated", log("LOG:  "+truncated, 40, 20, 5), truncated},
		{"a client says so", now.Format(logTimeLayout) + " UTC [60] app@app/x 10.0.0.3 ERROR:  " + removed + "\n", ""},
	} {
		if got := StuckReplicaReason(c.log, now); got != c.want {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
	}
}
