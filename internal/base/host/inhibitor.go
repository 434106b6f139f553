package host

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/godbus/dbus/v5"
)

// inhibitor is a lock of systemd-logind, as its method ListInhibitors returns it.
type inhibitor struct {
	What, Who, Why, Mode string
	UID, PID             uint32
}

// ShutdownInhibitor names a program that blocks a shutdown with an inhibitor lock, or returns "". A host without a running
// systemd-logind has no locks.
func ShutdownInhibitor(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	bus, err := dbus.ConnectSystemBus(dbus.WithContext(ctx))
	if err != nil {
		return ""
	}
	defer func() { _ = bus.Close() }()
	var locks []inhibitor
	logind := bus.Object("org.freedesktop.login1", "/org/freedesktop/login1")
	if logind.CallWithContext(ctx, "org.freedesktop.login1.Manager.ListInhibitors", dbus.FlagNoAutoStart).Store(&locks) != nil {
		return ""
	}
	for _, l := range locks {
		if l.Mode == "block" && slices.Contains(strings.Split(l.What, ":"), "shutdown") {
			return fmt.Sprintf("the inhibitor lock of %.60q (process %d)", l.Who, l.PID)
		}
	}
	return ""
}
