package host

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"strconv"
	"strings"
)

// NetworkOf returns the network that an address of this host is in, as its
// interface has it: 10.0.1.0/24 for 10.0.1.5/24.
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

// HasIPv6 says whether the kernel speaks IPv6, so that a program can listen on it.
func HasIPv6() bool {
	_, err := os.Stat("/proc/net/if_inet6")
	return err == nil
}

// Unanswered changes whenever this host has to send something again over TCP because
// nobody answered, or asks whether a peer takes data again. While it stays as it is, no
// session waits for a peer that is gone. What the kernel sends twice because an answer is
// only a little late says nothing, and comes time and again.
func Unanswered() (uint64, error) {
	const minus = ^uint64(0)
	var n uint64
	for table, columns := range map[string]map[string]uint64{
		"snmp": {"RetransSegs": 1}, "netstat": {"TCPLossProbes": minus, "TCPTimeouts": 1, "TCPWinProbe": 1},
	} {
		data, err := os.ReadFile("/proc/thread-self/net/" + table)
		if err != nil {
			return 0, fmt.Errorf("read the kernel's counters of TCP: %w", err)
		}
		for column, sign := range columns {
			v, err := counter(string(data), column)
			if err != nil {
				return 0, fmt.Errorf("read the kernel's counters of TCP: %w", err)
			}
			n += sign * v
		}
	}
	return n, nil
}

// counter finds one in a table of the kernel's, in which a line of names stands above one
// of values.
func counter(table, name string) (uint64, error) {
	lines := strings.Split(table, "\n")
	for i := 0; i+1 < len(lines); i += 2 {
		values := strings.Fields(lines[i+1])
		for j, f := range strings.Fields(lines[i]) {
			if f == name && j < len(values) {
				return strconv.ParseUint(values[j], 10, 64)
			}
		}
	}
	return 0, fmt.Errorf("there is no %s", name)
}
