//go:build full && extended

package restore

import (
	"testing"
	"time"

	"pgha/tests/kit/must"
)

func TestWriteCountWithSlowClock(t *testing.T) {
	f := newClockFixture(t)
	must.Succeed(t, writeHeartbeat(t.Context(), f.live))
	to := f.now(t)
	f.execAt(t, 0, heartbeatSQL, "INSERT INTO orders VALUES (1)")
	f.execAt(t, -time.Hour, "INSERT INTO orders VALUES (2)", heartbeatSQL)
	if count := countWritesSince(t.Context(), f.live, to.At); count != 2 {
		t.Errorf("%d transactions are counted", count)
	}
	if count := countWritesSince(t.Context(), f.live, to.At.Add(-30*time.Minute)); count >= 0 {
		t.Errorf("%d transactions are counted from a misdated heartbeat", count)
	}
}
