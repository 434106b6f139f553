package systemd

import (
	"fmt"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
)

// Notify sends an sd_notify(3) state to the service manager. Without a service manager it does nothing.
func Notify(state string) error {
	if _, err := daemon.SdNotify(false, state); err != nil {
		return fmt.Errorf("notify service manager: %w", err)
	}
	return nil
}

// NotifyReady tells the service manager that the daemon has started.
func NotifyReady() error { return Notify(daemon.SdNotifyReady) }

// NotifyStopping tells the service manager that the daemon is shutting down.
func NotifyStopping() error { return Notify(daemon.SdNotifyStopping) }

// ExtendTimeout asks the service manager to wait at least this much longer for the daemon's start or stop.
func ExtendTimeout(d time.Duration) error {
	return Notify(fmt.Sprintf("EXTEND_TIMEOUT_USEC=%d", d.Microseconds()))
}

// NotifyWatchdog sends a watchdog keep-alive to the service manager.
func NotifyWatchdog() error { return Notify(daemon.SdNotifyWatchdog) }

// NotifyStatus shows a line of text in "systemctl status".
func NotifyStatus(text string) error { return Notify("STATUS=" + text) }

// WatchdogInterval returns the watchdog timeout, or 0 without a watchdog. Call NotifyWatchdog at half this interval.
func WatchdogInterval() time.Duration {
	interval, err := daemon.SdWatchdogEnabled(false)
	if err != nil {
		return 0 // a malformed variable is not from a service manager
	}
	return interval
}
