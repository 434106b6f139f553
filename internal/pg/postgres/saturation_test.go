//go:build full

package postgres

import (
	"fmt"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgproto3"
	"golang.org/x/sys/unix"

	"pgha/internal/base/procstat"
	"pgha/tests/kit/must"
	"pgha/tests/kit/wait"
)

// A stopped postmaster stands for one that gets no CPU time.
func TestSaturatedServerIsNotHung(t *testing.T) {
	s := newServer(t, "max_connections = 40")
	s.ctl(t, "start")
	cfg := s.config(t)
	cfg.Timeout, cfg.HangTimeout = time.Second, time.Second
	w := watch(t, cfg)
	postmaster := w.waitKind(t, Primary).PID
	var oneCPU unix.CPUSet
	for cpu := 0; unix.SchedSetaffinity(postmaster, &oneCPU) != nil && cpu < 1024; cpu++ { // the first that this process may use
		oneCPU.Set(cpu)
	}
	var busy []int
	for range SaturationThreshold + 2 {
		conn, pid := s.session(t)
		// Leave the CPU to other tests. A kernel without autogroups lacks the file.
		must.Succeed(t, unix.Setpriority(unix.PRIO_PROCESS, pid, 19))
		_ = os.WriteFile(fmt.Sprintf("/proc/%d/autogroup", pid), []byte("19"), 0)
		conn.PgConn().Frontend().Send(&pgproto3.Query{String: "DO 'BEGIN LOOP END LOOP; END'"})
		must.Succeed(t, conn.PgConn().Frontend().Flush())
		busy = append(busy, pid)
	}
	wait.Until(t, "the queries to run", func() bool { return procstat.RunnablePerCPU(postmaster) >= len(busy) })
	s.signal(t, syscall.SIGSTOP, postmaster)
	stopped := w.waitKind(t, Primary).At
	w.waitUntil(t, "several unanswered connections", func(p Probe) bool { return p.At > stopped+8*time.Second }, Hung)
	s.signal(t, syscall.SIGTERM, busy...)
	w.waitKind(t, Hung)
	s.signal(t, syscall.SIGCONT, postmaster)
}
