//go:build full

package postgres

import (
	"errors"
	"strings"
	"syscall"
	"testing"
	"time"

	"pgha/tests/kit/wait"
)

func TestPostmasterKilledIdle(t *testing.T) {
	s := newServer(t)
	s.ctl(t, "start")
	cfg := s.config(t)
	cfg.Interval = time.Hour
	w := watch(t, cfg)
	first := w.waitUntil(t, "the primary", func(p Probe) bool { return p.Kind == Primary })
	w.TriggerProbe()
	w.waitUntil(t, "a look that is asked for", func(p Probe) bool { return p.At > first.At })
	_, backend := s.session(t)
	pid := s.postmaster(t)
	killed := time.Now()
	s.signal(t, syscall.SIGKILL, pid)
	w.waitUntil(t, "the server to be gone", func(p Probe) bool { return p.Kind == Gone })
	t.Logf("gone after %v", time.Since(killed))
	if holds, err := holdsSharedMemory(backend); holds || err != nil {
		t.Errorf("gone with session %d at its shared memory: %v", backend, err)
	}
	// The stale PID file remains. A new server refuses to start while the old postmaster is a zombie, which the watcher treats as exited.
	wait.Until(t, "the postmaster to be reaped", func() bool { return errors.Is(syscall.Kill(pid, 0), syscall.ESRCH) })
	s.ctl(t, "start")
	if p := w.ProbeNow(t.Context()); p.Kind != Primary || p.PID != s.postmaster(t) {
		t.Errorf("started again: %+v", p)
	}
}

func TestHung(t *testing.T) {
	s := newServer(t)
	s.ctl(t, "start")
	cfg := s.config(t)
	cfg.Timeout, cfg.HangTimeout = 2*time.Second, 2*time.Second
	w := watch(t, cfg)
	before := w.waitKind(t, Primary)

	pids := s.pids(t)
	s.signal(t, syscall.SIGSTOP, pids...)
	p := w.waitKind(t, Hung, Gone, Starting)
	if p.PID != before.PID || !strings.HasPrefix(p.Err, "no answer for ") {
		t.Errorf("all stopped: %+v", p)
	}
	s.signal(t, syscall.SIGCONT, pids...)
	if p = w.waitKind(t, Primary, Gone, Starting); p.PID != before.PID || p.Started != before.Started {
		t.Errorf("going on: %+v, before %+v", p, before)
	}

	// The persistent connection keeps responding.
	s.signal(t, syscall.SIGSTOP, before.PID)
	if p = w.waitKind(t, Hung, Gone, Starting); p.PID != before.PID || p.Timeline != 1 ||
		!strings.HasPrefix(p.Err, "new connections get no answer for ") {
		t.Errorf("postmaster stopped: %+v", p)
	}
	s.signal(t, syscall.SIGCONT, before.PID)
	if p = w.waitKind(t, Primary, Gone, Starting); p.PID != before.PID {
		t.Errorf("going on: %+v, before %+v", p, before)
	}
}

// After a backend crash, the postmaster terminates all sessions and reinitialises under the same PID. A suspended session
// prolongs this until it is killed after 5 s.
func TestBackendCrash(t *testing.T) {
	s := newServer(t)
	s.ctl(t, "start")
	w := watch(t, s.config(t))
	before := w.waitKind(t, Primary)
	_, stopped := s.session(t)
	_, victim := s.session(t)
	s.signal(t, syscall.SIGSTOP, stopped)
	s.signal(t, syscall.SIGKILL, victim)
	p := w.waitUntil(t, "the restart of the database", func(p Probe) bool { return p.Kind == Starting }, Gone, Hung)
	if p.PID != before.PID || p.Started != before.Started || !strings.Contains(p.Err, sqlCannotConnectNow) {
		t.Errorf("restarting: %+v, before %+v", p, before)
	}
	p = w.waitKind(t, Primary, Gone, Hung)
	if p.PID != before.PID || p.Started != before.Started || p.Err != "" {
		t.Errorf("restarted: %+v, before %+v", p, before)
	}
}

// A server that has run out of connection slots is alive.
func TestConnectionsFull(t *testing.T) {
	s := newServer(t, "max_connections = 6", "superuser_reserved_connections = 2", "max_wal_senders = 0", "wal_level = minimal")
	s.ctl(t, "start")
	connected := watch(t, s.config(t))
	connected.waitKind(t, Primary)
	free := 5 // the watcher's probe or connection check uses the sixth
	wait.Until(t, "the server to be full", func() bool {
		if conn, err := s.dial(t.Context()); err == nil {
			t.Cleanup(func() { forceClose(conn) })
			free--
		}
		return free == 0
	})
	cfg := s.config(t)
	cfg.HangTimeout = time.Nanosecond
	late := New(cfg)
	for range 3 {
		if p := late.ProbeNow(t.Context()); p.Kind != Unknown || !strings.Contains(p.Err, "53300") || p.PID == 0 {
			t.Errorf("full, to a newcomer: %+v", p)
		}
	}
	connected.waitKind(t, Primary, Gone, Hung, Starting)
}
