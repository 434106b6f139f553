package haproxy

import (
	"context"
	"fmt"
	"regexp"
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

// routeOfSession matches the client's address, the frontend and the source in one session of "show sess all".
var routeOfSession = regexp.MustCompile(`source=(\S+):(\d+)\n(?: .*\n)*? +frontend=(\S+) .*\n +backend=.* addr=(\S+)\n`)

// Route is the client of a session.
type Route struct {
	Address, Port string
	FromPooler    bool
}

// Routes returns the clients of all workers, by the address and port that their server sees.
func (m Master) Routes(ctx context.Context) (map[string]Route, error) {
	processes, err := m.listProcesses(ctx)
	if err != nil {
		return nil, err
	}
	routes := map[string]Route{}
	for _, w := range processes.workers {
		sessions, err := sendCommand(ctx, m.Socket, fmt.Sprintf("@!%d show sess all", w.PID))
		if err != nil {
			return nil, fmt.Errorf("list the sessions of HAProxy's worker %d: %w", w.PID, err)
		}
		for _, s := range routeOfSession.FindAllStringSubmatch(sessions, -1) {
			routes[s[4]] = Route{Address: strings.TrimPrefix(s[1], "::ffff:"), Port: s[2], FromPooler: s[3] == "fe_pool"}
		}
	}
	return routes, nil
}
