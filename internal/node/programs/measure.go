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

// processesSeen bounds how many processes of PostgreSQL are looked at.
const processesSeen = 1000

// MeasureProxy tells how HAProxy is, in numbers.
func (ps *Programs) MeasureProxy(ctx context.Context, a *metrics.Recorder) error {
	s, err := ps.Runtime.Stat(ctx)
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
			a.Set("pgha_proxy_sessions", float64(ps.sessions(ctx, p)), name)
			a.Set("pgha_proxy_sessions_max", float64(p.SessionsMax), name)
			a.Set("pgha_proxy_sessions_total", float64(p.SessionsTotal), name)
			a.Set("pgha_proxy_bytes_total", float64(p.BytesIn), name, "in")
			a.Set("pgha_proxy_bytes_total", float64(p.BytesOut), name, "out")
		}
	}
	return nil
}

// sessions counts those of a frontend. HAProxy answers for its newest process alone;
// older ones, from before a reload, have sessions too.
func (ps *Programs) sessions(ctx context.Context, p haproxy.ProxyStat) int {
	port := ps.n.Config.Ports.ReadWrite
	if p.Name == haproxy.FrontendReadOnly {
		port = ps.n.Config.Ports.ReadOnly
	}
	if all, err := ps.host.Sessions(ctx, port); err == nil {
		return all
	}
	return p.Sessions
}

// MeasureChildren tells what the processes of this node use, PostgreSQL among them.
func (ps *Programs) MeasureChildren(_ context.Context, a *metrics.Recorder) error {
	pids := map[string]int{"postgres": ps.host.Watcher.Latest().PID}
	for _, p := range ps.Children() {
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
		u, err := procstat.ReadUsage(pid, processesSeen)
		if err != nil {
			errs = append(errs, err) // it may just have ended
			continue
		}
		a.Set("pgha_child_memory_bytes", float64(u.Memory), name)
		ps.spent[name] = ps.spent[name].with(pid, u)
		a.Set("pgha_child_cpu_seconds_total", ps.spent[name].cpu.Seconds(), name)
	}
	return errors.Join(errs...)
}

// spent is the processor time of a child that was told last.
type spent struct {
	pid     int
	started uint64
	cpu     time.Duration
}

// with adds a new look. The counter of one process never goes back: that would count
// as a new one that has used all of it at once.
func (s spent) with(pid int, u procstat.Usage) spent {
	if s.pid == pid && s.started == u.Started {
		u.CPU = max(u.CPU, s.cpu)
	}
	return spent{pid, u.Started, u.CPU}
}
