package floating

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"pgha/internal/host/floatip"
	"pgha/internal/pg/haproxy"
)

const (
	// maxConnections keeps a list of IPv6 connections below the API's limit for a request.
	maxConnections = 10000
	// rescanInterval finds the changes that HAProxy's counters miss: in its accept queue, and in a process from before a reload.
	rescanInterval = 30 * time.Second
)

var errTooManyConnections = fmt.Errorf("a failover would reset only %d of the connections: give the clients keepalives", maxConnections)

// connectionList follows the connections to the floating address while this node holds it.
type connectionList struct {
	connections []floatip.Connection // sorted
	version     int                  // increases with each change; 0 before the first scan
	truncated   bool

	counts    haproxy.ClientCounts // just before the last scan
	scannedAt time.Time
	linkDown  bool // at the last scan
}

// refresh updates the list. It scans the kernel's sockets only if HAProxy's counters have changed, because a scan walks the whole TCP
// hash table.
//
// While the link is down the list only grows: this host closes connections, but their clients do not learn of it and still need a
// reset. refresh returns those connections when the link is back.
func (l *connectionList) refresh(ctx context.Context, deps Deps, a netip.Addr, linkUp func() bool) (lost []floatip.Connection, err error) {
	counts, err := deps.CountClients(ctx)
	if err == nil && counts == l.counts && time.Since(l.scannedAt) < rescanInterval && !l.linkDown {
		return nil, nil
	}
	found, err := deps.ListConnections(ctx, a)
	if err != nil {
		return nil, err
	}
	slices.SortFunc(found, floatip.Connection.Compare)
	up := linkUp()
	switch {
	case !up && l.version == 0: // the other nodes may have a longer list from before this node's restart
		return nil, nil
	case !up:
		found = append(found, without(l.connections, found)...)
		slices.SortFunc(found, floatip.Connection.Compare)
	case l.linkDown:
		lost = without(l.connections, found)
	}
	l.counts, l.scannedAt, l.linkDown = counts, time.Now(), !up
	l.truncated = len(found) > maxConnections
	found = found[:min(len(found), maxConnections)]
	if l.version == 0 || !slices.Equal(found, l.connections) {
		l.connections = found
		l.version++
	}
	return lost, nil
}

// without returns the connections that are not in the sorted list.
func without(connections, sorted []floatip.Connection) []floatip.Connection {
	return slices.DeleteFunc(slices.Clone(connections), func(c floatip.Connection) bool {
		_, found := slices.BinarySearchFunc(sorted, c, floatip.Connection.Compare)
		return found
	})
}
