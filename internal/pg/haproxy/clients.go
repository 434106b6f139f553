package haproxy

import (
	"context"
	"fmt"
	"strings"
)

// frontendDirectPrefix precedes the port in the name of the direct port's frontend.
const frontendDirectPrefix = "fe_direct_"

// ClientCounts counts the sessions of the client ports in the newest HAProxy process.
type ClientCounts struct {
	Open  int
	Total uint64 // since the process started
}

// CountClients returns the counts of the read-write, the read-only and the direct port together.
func (r Runtime) CountClients(ctx context.Context) (ClientCounts, error) {
	var counts ClientCounts
	response, err := sendCommand(ctx, r.Socket, "show stat -1 1 -1") // only the frontends
	if err != nil {
		return counts, fmt.Errorf("read HAProxy's statistics: %w", err)
	}
	stat, err := ParseStat([]byte(response))
	for _, p := range stat.Proxies {
		if p.Name == FrontendReadWrite || p.Name == FrontendReadOnly || strings.HasPrefix(p.Name, frontendDirectPrefix) {
			counts.Open += p.Sessions
			counts.Total += p.SessionsTotal
		}
	}
	return counts, err
}
