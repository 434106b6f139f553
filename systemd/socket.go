package systemd

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strconv"

	"github.com/coreos/go-systemd/v22/dbus"
)

// SocketPorts returns the TCP ports of a socket unit that is active or enabled, or nil if there is no such unit. It returns
// ErrNoSystemd without systemd.
func SocketPorts(ctx context.Context, unit string) ([]uint16, error) {
	var ports []uint16
	err := withConn(ctx, func(conn *dbus.Conn) error {
		s, err := unitState(ctx, conn, unit)
		if err != nil {
			return err
		}
		if s.LoadState != "loaded" || s.ActiveState != "active" && s.UnitFileState != "enabled" {
			return nil
		}
		listen, err := conn.GetUnitTypePropertyContext(ctx, unit, "Socket", "Listen")
		if err != nil {
			return fmt.Errorf("read the listen addresses of %s: %w", unit, err)
		}
		ports = listenPorts(listen.Value.Value())
		return nil
	})
	return ports, err
}

// listenPorts extracts the TCP ports from systemd's Listen property, a list of (type, address) pairs.
func listenPorts(listen any) []uint16 {
	pairs, _ := listen.([][]any)
	var ports []uint16
	for _, pair := range pairs {
		if len(pair) != 2 || pair[0] != "Stream" {
			continue
		}
		text, _ := pair[1].(string)
		port := uint16(0)
		if addr, err := netip.ParseAddrPort(text); err == nil {
			port = addr.Port()
		} else if n, err := strconv.ParseUint(text, 10, 16); err == nil {
			port = uint16(n)
		}
		if port != 0 && !slices.Contains(ports, port) {
			ports = append(ports, port)
		}
	}
	return ports
}
