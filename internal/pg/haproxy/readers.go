package haproxy

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"regexp"
	"strings"
)

// FallbackReader is a session of the read-only port that HAProxy routed to the primary, because no replica was available.
type FallbackReader struct {
	Server string // empty while the session waits for a primary
	// Source is HAProxy's end of the connection to Server. PostgreSQL shows it as the client's address and port.
	Source netip.AddrPort
}

var (
	// fallbackPattern finds a fallback reader's handle in "show sess".
	fallbackPattern = regexp.MustCompile(`(?m)^(0x[0-9a-f]+): .* fe=` + FrontendReadOnly + ` be=` + BackendReadWrite + ` `)
	// routePattern finds the source and the server in "show sess HANDLE". It checks the route again, because handles are reused.
	routePattern = regexp.MustCompile(
		`\n +frontend=` + FrontendReadOnly + ` .*\n +backend=` + BackendReadWrite + ` .* addr=(\S+):(\d+)\n +server=(\S+) `)
)

// FallbackReaders lists the fallback readers of all workers, including those that a reload has replaced.
func (m Master) FallbackReaders(ctx context.Context) ([]FallbackReader, error) {
	before, err := m.listProcesses(ctx)
	if err != nil {
		return nil, err
	}
	var readers []FallbackReader
	for _, w := range before.workers {
		found, err := m.fallbackReadersOf(ctx, w)
		if err != nil {
			return nil, fmt.Errorf("list the sessions of HAProxy's worker %d: %w", w.PID, err)
		}
		readers = append(readers, found...)
	}
	after, err := m.listProcesses(ctx)
	if err != nil {
		return nil, err
	}
	if after.reloads != before.reloads { // a reload cuts a response short
		return nil, errors.New("list HAProxy's sessions: it was reloaded meanwhile")
	}
	return readers, nil
}

// fallbackReadersOf asks for the details of single sessions, because "show sess all" prints kilobytes for each session of each port.
func (m Master) fallbackReadersOf(ctx context.Context, w Worker) ([]FallbackReader, error) {
	command := fmt.Sprintf("@!%d show sess", w.PID)
	list, err := sendCommand(ctx, m.Socket, command)
	if err != nil {
		return nil, err
	}
	if !strings.Contains(list, " proto=") { // the list includes the session of this command
		return nil, fmt.Errorf("unexpected response %q", list)
	}
	var readers []FallbackReader
	for _, match := range fallbackPattern.FindAllStringSubmatch(list, -1) {
		details, err := sendCommand(ctx, m.Socket, command+" "+match[1])
		if err != nil {
			return nil, err
		}
		readers = append(readers, parseFallbackReader(details))
	}
	return readers, nil
}

// parseFallbackReader returns the zero value for a session without a connection to a server.
func parseFallbackReader(details string) FallbackReader {
	match := routePattern.FindStringSubmatch(details)
	if match == nil {
		return FallbackReader{}
	}
	// HAProxy prints an IPv6 address without brackets.
	address := match[1]
	if strings.Contains(address, ":") {
		address = "[" + address + "]"
	}
	source, err := netip.ParseAddrPort(address + ":" + match[2])
	if err != nil {
		return FallbackReader{}
	}
	return FallbackReader{Server: match[3], Source: source}
}
