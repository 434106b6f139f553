package daemon

import (
	"context"
	"time"

	"pgha/systemd"
)

// pingWatchdog pings systemd's watchdog as long as the reconciler makes progress.
func (d *Daemon) pingWatchdog(ctx context.Context) error {
	interval := systemd.WatchdogInterval() / 3
	if interval <= 0 {
		return nil
	}
	t := time.NewTicker(interval)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-t.C:
		}
		d.mu.Lock()
		stuck := time.Since(d.lastProgress) > reconcileStallTimeout
		d.mu.Unlock()
		if stuck {
			d.Log.Error("the reconciler is stuck; systemd will restart pgha, while Patroni and HAProxy keep running")
			continue
		}
		if err := systemd.NotifyWatchdog(); err != nil {
			d.Log.Warn("cannot ping the watchdog", "err", err)
		}
	}
}
