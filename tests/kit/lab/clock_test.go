//go:build full

package lab

import (
	"fmt"
	"testing"
	"time"

	"pgha/tests/kit/must"
)

func TestEachHostHasItsOwnClock(t *testing.T) {
	l, err := New(testCtx(t), Options{Dir: t.TempDir(), RealDisks: true, OwnClocks: true})
	must.Succeed(t, err)
	t.Cleanup(func() { must.Succeed(t, l.Close()) })
	stepped, err := l.AddHost(testCtx(t), "stepped", HostOptions{})
	must.Succeed(t, err)
	other, err := l.AddHost(testCtx(t), "other", HostOptions{})
	must.Succeed(t, err)

	must.Succeed(t, stepped.SetTimeZone("Asia/Tokyo"))
	for _, offset := range []time.Duration{20 * 24 * time.Hour, -time.Hour} {
		must.Succeed(t, stepped.SetClock(offset))
		checkDate(t, stepped, offset, "JST")
		checkDate(t, other, 0, "UTC")
	}
	must.Succeed(t, stepped.PowerOff())
	must.Succeed(t, stepped.PowerOn(testCtx(t)))
	checkDate(t, stepped, -time.Hour, "JST")
}

func checkDate(t *testing.T, h *Host, offset time.Duration, zone string) {
	t.Helper()
	earliest := time.Now().Add(offset).Unix()
	out, err := h.RunAs(testCtx(t), "nobody", "env", "-i", "date", "+%s %Z")
	must.Succeed(t, err)
	var seconds int64
	var gotZone string
	_, err = fmt.Sscan(out, &seconds, &gotZone)
	must.Succeed(t, err)
	if seconds < earliest || seconds > time.Now().Add(offset).Unix() || gotZone != zone {
		t.Errorf("the date on %s is %q, want %d %s", h.Name(), out, earliest, zone)
	}
}
