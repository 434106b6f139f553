//go:build full && extended

package heartbeat

import (
	"testing"
	"time"

	"pgha/tests/kit/must"
	"pgha/tests/kit/restoretest"
)

func TestWriteCountWithSlowClock(t *testing.T) {
	f := restoretest.StartWithClock(t)
	must.Succeed(t, Write(t.Context(), f.Live))
	to := f.Now(t)
	f.ExecAt(t, 0, heartbeatSQL, "INSERT INTO orders VALUES (1)")
	f.ExecAt(t, -time.Hour, "INSERT INTO orders VALUES (2)", heartbeatSQL)
	if count := CountWritesSince(t.Context(), f.Live, to.At); count != 2 {
		t.Errorf("%d transactions are counted", count)
	}
	if count := CountWritesSince(t.Context(), f.Live, to.At.Add(-30*time.Minute)); count >= 0 {
		t.Errorf("%d transactions are counted from a misdated heartbeat", count)
	}
}
