package systemd

import (
	"context"
	"fmt"

	"github.com/godbus/dbus/v5"
)

// ClockSynchronised reports whether the kernel considers the clock synchronised by a time service. It queries systemd-timedated,
// because the sandbox keeps the daemon from querying the kernel. It returns ErrNoSystemd without systemd.
func ClockSynchronised(ctx context.Context) (bool, error) {
	if !Available() {
		return false, ErrNoSystemd
	}
	conn, err := dbus.ConnectSystemBus(dbus.WithContext(ctx))
	if err != nil {
		return false, fmt.Errorf("connect to the system bus: %w", err)
	}
	defer func() { _ = conn.Close() }() // read-only
	var synced bool
	timedate := conn.Object("org.freedesktop.timedate1", "/org/freedesktop/timedate1")
	err = timedate.CallWithContext(ctx, "org.freedesktop.DBus.Properties.Get", 0,
		"org.freedesktop.timedate1", "NTPSynchronized").Store(&synced)
	if err != nil {
		return false, fmt.Errorf("query systemd-timedated: %w", err)
	}
	return synced, nil
}
