package programs

import (
	"context"
	"errors"
	"time"

	"pgha/internal/base/procstat"
	"pgha/internal/host/metrics"
	"pgha/internal/pg/haproxy"
	"pgha/supervisor"
)

// maxScannedProcesses limits how many PostgreSQL processes are inspected.
const maxScannedProcesses = 1000

// CollectProxyMetrics adds HAProxy's metrics to a.
func (m *Manager) CollectProxyMetrics(ctx context.Context, a *metrics.Recorder) error {
	s, err := m.Runtime.Stat(ctx)
	a.SetBool("pgha_proxy_up", err == nil)
	if err != nil {
		return err
	}
	names := map[string]string{
		haproxy.FrontendReadWrite: "rw", haproxy.BackendReadWrite: "rw", haproxy.FrontendReadOnly: "ro", haproxy.BackendReadOnly: "ro",
	}
	for _, srv := range s.Servers {
		if name := names[srv.Backend]; name != "" {
			a.SetBool("pgha_proxy_server_up", srv.Up, name, srv.Server)
		}
	}
	for _, p := range s.Proxies {
		name := names[p.Name]
		switch {
		case name == "":
		case !p.Frontend:
			a.Set("pgha_proxy_queue", float64(p.Queue), name)
		default:
			a.Set("pgha_proxy_sessions", float64(m.countSessions(ctx, p)), name)
			a.Set("pgha_proxy_sessions_max", float64(p.SessionsMax), name)
			a.Set("pgha_proxy_sessions_total", float64(p.SessionsTotal), name)
			a.Set("pgha_proxy_bytes_total", float64(p.BytesIn), name, "in")
			a.Set("pgha_proxy_bytes_total", float64(p.BytesOut), name, "out")
		}
	}
	return nil
}

// countSessions counts a frontend's sessions. HAProxy reports only its newest worker, but workers from before a reload have sessions too.
func (m *Manager) countSessions(ctx context.Context, p haproxy.ProxyStat) int {
	port := m.n.Config.Ports.ReadWrite
	if p.Name == haproxy.FrontendReadOnly {
		port = m.n.Config.Ports.ReadOnly
	}
	if all, err := m.deps.Sessions(ctx, port); err == nil {
		return all
	}
	return p.Sessions
}

// CollectProcessMetrics adds the resource usage of the managed processes, including PostgreSQL, to a.
func (m *Manager) CollectProcessMetrics(_ context.Context, a *metrics.Recorder) error {
	pids := map[string]int{"postgres": m.deps.Watcher.Latest().PID}
	for _, p := range m.Children() {
		st := p.Status()
		a.SetBool("pgha_child_up", st.State == supervisor.Running, st.Name)
		a.Set("pgha_child_restarts_total", float64(st.Restarts), st.Name)
		pids[st.Name] = st.PID
	}
	var errs []error
	for name, pid := range pids {
		if pid == 0 {
			continue
		}
		u, err := procstat.ReadUsage(pid, maxScannedProcesses)
		if err != nil {
			errs = append(errs, err) // the process may have just exited
			continue
		}
		a.Set("pgha_child_memory_bytes", float64(u.Memory), name)
		m.cpuCounters[name] = m.cpuCounters[name].update(pid, u)
		a.Set("pgha_child_cpu_seconds_total", m.cpuCounters[name].cpu.Seconds(), name)
	}
	return errors.Join(errs...)
}

// cpuCounter is the CPU time last reported for a process.
type cpuCounter struct {
	pid     int
	started uint64
	cpu     time.Duration
}

// update applies a new sample. The counter of a process never decreases: that would look like a counter reset followed by a spike.
func (c cpuCounter) update(pid int, u procstat.Usage) cpuCounter {
	if c.pid == pid && c.started == u.Started {
		u.CPU = max(u.CPU, c.cpu)
	}
	return cpuCounter{pid, u.Started, u.CPU}
}
