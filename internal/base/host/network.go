package host

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strconv"
	"strings"
)

// NetworkOf returns the subnet of a local address, such as 10.0.1.0/24 for 10.0.1.5/24.
func NetworkOf(a netip.Addr) (netip.Prefix, error) {
	addrs, err := net.InterfaceAddrs()
	if err != nil {
		return netip.Prefix{}, fmt.Errorf("list addresses: %w", err)
	}
	for _, x := range addrs {
		p, err := netip.ParsePrefix(x.String())
		if err == nil && p.Addr().Unmap() == a {
			return p.Masked(), nil
		}
	}
	return netip.Prefix{}, fmt.Errorf("address %s is not on this host", a)
}

// HasIPv6 reports whether the kernel supports IPv6.
func HasIPv6() bool {
	_, err := os.Stat("/proc/net/if_inet6")
	return err == nil
}

// TCPStallCount returns a counter that changes with every TCP retransmission or window probe. While it is constant, no session is
// waiting for a dead peer. Tail loss probes are excluded: they are frequent and only indicate a slightly late ACK.
func TCPStallCount() (uint64, error) {
	snmp, snmpErr := os.ReadFile("/proc/thread-self/net/snmp")
	netstat, netstatErr := os.ReadFile("/proc/thread-self/net/netstat")
	if err := cmp.Or(snmpErr, netstatErr); err != nil {
		return 0, fmt.Errorf("read the kernel's TCP counters: %w", err)
	}
	retransmissions, retransmissionsErr := parseCounter(string(snmp), "RetransSegs")
	lossProbes, lossProbesErr := parseCounter(string(netstat), "TCPLossProbes")
	timeouts, timeoutsErr := parseCounter(string(netstat), "TCPTimeouts")
	windowProbes, windowProbesErr := parseCounter(string(netstat), "TCPWinProbe")
	if err := cmp.Or(retransmissionsErr, lossProbesErr, timeoutsErr, windowProbesErr); err != nil {
		return 0, fmt.Errorf("read the kernel's TCP counters: %w", err)
	}
	return retransmissions - lossProbes + timeouts + windowProbes, nil
}

// parseCounter reads a counter from a kernel table with alternating lines of names and values.
func parseCounter(table, name string) (uint64, error) {
	lines := strings.Split(table, "\n")
	for i := 0; i+1 < len(lines); i += 2 {
		values := strings.Fields(lines[i+1])
		for j, f := range strings.Fields(lines[i]) {
			if f == name && j < len(values) {
				return strconv.ParseUint(values[j], 10, 64)
			}
		}
	}
	return 0, fmt.Errorf("counter %s not found", name)
}
