package ops

import (
	"context"
	"testing"
	"testing/synctest"

	"pgha/internal/node/programs"
)

func TestDowntimeHold(t *testing.T) {
	d := Downtime{Holds: &programs.Holds{}, Reason: func() string { return "upgrade" }}
	for _, down := range []bool{false, true, true, false} {
		if d.Hold(down); !d.Held() || d.Holds.Reason() != "upgrade" || d.Holds.IsDownExpected() != down {
			t.Errorf("Hold(%v): held %v, reason %q, down %v", down, d.Held(), d.Holds.Reason(), d.Holds.IsDownExpected())
		}
	}
	if d.Release(); d.Held() || d.Holds.Reason() != "" {
		t.Error("Patroni is still held after Release")
	}
}

// stuckPostgres keeps running after a successful stop.
type stuckPostgres struct{ LocalPostgres }

func (stuckPostgres) StopDatabase(context.Context) error { return nil }
func (stuckPostgres) IsDatabaseRunning() bool            { return true }

func TestDowntimeStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := Downtime{Postgres: stuckPostgres{}}
		d.Stopping.Lock()
		if d.StopLocked(t.Context(), "n1") == nil {
			t.Error("StopLocked succeeded although PostgreSQL still runs")
		}
		d.StopInBackground(t.Context(), func(error) { t.Error("a second stop ran while Stopping was locked") })
		d.Stopping.Unlock()
		done := make(chan error)
		d.StopInBackground(t.Context(), func(err error) { done <- err })
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}
