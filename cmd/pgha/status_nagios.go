package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"syscall"
	"time"

	"pgha/api"
	"pgha/internal/model/config"
)

// Exit statuses of a monitoring plugin.
const (
	pluginOK = iota
	pluginWarning
	pluginCritical
	pluginUnknown
)

const (
	pluginTimeout   = 9 * time.Second // NRPE gives up after 10 s
	pluginTextLimit = 700             // bytes; NRPE 2 cuts the line, and thus the performance data, at 1024
)

// pluginResult is the result of pgha status --nagios.
type pluginResult struct {
	state       int
	text        string
	performance []string
}

// print writes the result as one line, and returns its exit status.
func (r pluginResult) print(w io.Writer) int {
	// A "|" in the name of a database would start the performance data.
	text := strings.ReplaceAll(api.Printable(r.text), "|", "/")
	if len(text) > pluginTextLimit {
		text = strings.ToValidUTF8(text[:pluginTextLimit], "") + "..."
	}
	if len(r.performance) > 0 {
		text += " | " + strings.Join(r.performance, " ")
	}
	fmt.Fprintf(w, "PGHA %s - %s\n", [...]string{"OK", "WARNING", "CRITICAL", "UNKNOWN"}[r.state], text)
	return r.state
}

// runPlugin returns a result within the timeout, even if the daemon or a disk hangs.
func runPlugin(ctx context.Context, paths config.Paths, timeout time.Duration) pluginResult {
	result := make(chan pluginResult, 1)
	go func() { result <- queryPluginResult(ctx, paths) }()
	select {
	case r := <-result:
		return r
	case <-time.After(timeout):
		return pluginResult{state: pluginCritical, text: fmt.Sprintf("pgha on this host has not answered within %s -> pgha logs", timeout)}
	}
}

// queryPluginResult asks the daemon. A stopped daemon is critical: its node serves no clients, and no other node may be left to say so.
func queryPluginResult(ctx context.Context, paths config.Paths) pluginResult {
	s, err := api.NewLocal(paths).Status(ctx)
	if err == nil {
		return decidePluginResult(s)
	}
	offline := readOfflineStatus(ctx, paths, err)
	_, stateErr := config.LoadState(paths)
	if isNode := stateErr == nil || errors.Is(stateErr, syscall.EIO); isNode && errors.Is(err, api.ErrNotRunning) {
		return pluginResult{state: pluginCritical, text: withFirstRemedy(offline.reason, offline.todo)}
	}
	return pluginResult{state: pluginUnknown, text: withFirstRemedy(offline.reason, offline.todo)}
}

func withFirstRemedy(text string, todo []string) string {
	if len(todo) == 0 {
		return text
	}
	return text + " -> " + todo[0]
}

// decidePluginResult maps a status to a plugin's state. A lost node alone is a warning, so that an outage after it changes the state
// and notifies again.
func decidePluginResult(s api.Status) pluginResult {
	active := s.ActiveConditions()
	conditions := slices.Concat(active.With(api.CodeStrictWritesWait), active) // the cause before its symptom, a waiting commit
	blocker := slices.IndexFunc(conditions, refusesWrites)
	urgent := slices.IndexFunc(conditions, func(c api.Condition) bool {
		return c.Severity == api.SeverityCritical && (c.Code.Info().Class == "" || c.IsFinding())
	})
	r := pluginResult{state: pluginCritical, text: withFirstRemedy(s.Verdict, s.ToDo)}
	switch {
	case s.Health == api.NoLeader:
	case blocker >= 0:
		r.text = "clients cannot write: " + conditions[blocker].String()
	case urgent >= 0:
		r.text = conditions[urgent].String()
	case s.Health == api.Healthy:
		r.state = pluginOK
	case s.Health == api.Degraded:
		r.state = pluginWarning
	default:
		r.state = pluginUnknown
	}
	if s.Health != api.Unknown {
		r.performance = performanceData(s, s.Health != api.NoLeader && blocker < 0)
	}
	return r
}

// refusesWrites reports whether the condition keeps clients from logging in or from committing.
func refusesWrites(c api.Condition) bool {
	return c.BlocksWrites || c.Code.Info().Class == api.ClassOutage || c.Code == api.CodeHBA || c.Code == api.CodeClientLogin
}

// performanceData omits unknown values. No label names a node, so graphs continue after a failover.
func performanceData(s api.Status, writable bool) []string {
	data := []string{"writable=0;;1:;0;1"}
	if writable {
		data[0] = "writable=1;;1:;0;1"
	}
	up := 0
	var lags []int64
	var free []uint64
	for _, m := range s.Members {
		if m.Reachable {
			up++
		}
		if m.Postgres == api.Replica && m.ReplayLag() >= 0 {
			lags = append(lags, m.ReplayLag())
		}
		if m.Usage.DiskTotal > 0 {
			free = append(free, m.Usage.DiskFree)
		}
		if m.Name == s.Leader && m.Usage.MaxConnections > 0 {
			data = append(data, fmt.Sprintf("connections=%d;;;0;%d", m.Usage.Connections, m.Usage.MaxConnections))
		}
		if m.Name == s.Leader && m.Usage.DatabaseBytes > 0 {
			data = append(data, fmt.Sprintf("database_size=%dB;;;0", m.Usage.DatabaseBytes))
		}
	}
	data = append(data, fmt.Sprintf("nodes_up=%d;;;0;%d", up, len(s.Members)))
	if len(free) > 0 {
		data = append(data, fmt.Sprintf("disk_free=%dB;;;0", slices.Min(free)))
	}
	if len(lags) > 0 {
		data = append(data, fmt.Sprintf("replay_lag=%dB;;;0", slices.Max(lags)))
	}
	return data
}
