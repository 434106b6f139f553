//go:build full

package postgres

import (
	"errors"
	"strings"
	"syscall"
	"testing"
	"time"
)

func TestPostmasterKilledIdle(t *testing.T) {
	s := newServer(t)
	s.ctl(t, "start")
	cfg := s.config(t)
	cfg.Every = time.Hour
	w := watch(t, cfg)
	first := w.until(t, "the primary", func(p Probe) bool { return p.Kind == Primary })
	w.Hurry()
	w.until(t, "a look that is asked for", func(p Probe) bool { return p.At > first.At })
	_, backend := s.session(t)
	pid := s.postmaster(t)
	killed := time.Now()
	s.signal(t, syscall.SIGKILL, pid)
	w.until(t, "the server to be gone", func(p Probe) bool { return p.Kind == Gone })
	t.Logf("gone after %v", time.Since(killed))
	if holds, err := holdsSharedMemory(backend); holds || err != nil {
		t.Errorf("gone with session %d at its shared memory: %v", backend, err)
	}
	// The pid file is still there; a new server takes its place. It minds a
	// postmaster that nobody has reaped, which is no process to us.
	waitFor(t, "the postmaster to be reaped", func() bool { return errors.Is(syscall.Kill(pid, 0), syscall.ESRCH) })
	s.ctl(t, "start")
	if p := w.Now(t.Context()); p.Kind != Primary || p.PID != s.postmaster(t) {
		t.Errorf("started again: %+v", p)
	}
}

func TestHung(t *testing.T) {
	s := newServer(t)
	s.ctl(t, "start")
	cfg := s.config(t)
	cfg.Timeout, cfg.HungAfter = 2*time.Second, 2*time.Second
	w := watch(t, cfg)
	was := w.kind(t, Primary)

	pids := s.pids(t)
	s.signal(t, syscall.SIGSTOP, pids...)
	p := w.kind(t, Hung, Gone, Starting)
	if p.PID != was.PID || !strings.HasPrefix(p.Err, "no answer for ") {
		t.Errorf("all stopped: %+v", p)
	}
	s.signal(t, syscall.SIGCONT, pids...)
	if p = w.kind(t, Primary, Gone, Starting); p.PID != was.PID || p.Started != was.Started {
		t.Errorf("going on: %+v, before %+v", p, was)
	}

	// The kept connection goes on to answer.
	s.signal(t, syscall.SIGSTOP, was.PID)
	if p = w.kind(t, Hung, Gone, Starting); p.PID != was.PID || p.Timeline != 1 || !strings.HasPrefix(p.Err, "new connections get no answer for ") {
		t.Errorf("postmaster stopped: %+v", p)
	}
	s.signal(t, syscall.SIGCONT, was.PID)
	if p = w.kind(t, Primary, Gone, Starting); p.PID != was.PID {
		t.Errorf("going on: %+v, before %+v", p, was)
	}
}

// TestBackendCrash: the postmaster ends all sessions and starts the database
// anew, under the same pid. It is kept at it by a session that is stopped, which
// it kills after 5 s.
func TestBackendCrash(t *testing.T) {
	s := newServer(t)
	s.ctl(t, "start")
	w := watch(t, s.config(t))
	was := w.kind(t, Primary)
	_, stopped := s.session(t)
	_, victim := s.session(t)
	s.signal(t, syscall.SIGSTOP, stopped)
	s.signal(t, syscall.SIGKILL, victim)
	p := w.until(t, "the restart of the database", func(p Probe) bool { return p.Kind == Starting }, Gone, Hung)
	if p.PID != was.PID || p.Started != was.Started || !strings.Contains(p.Err, sqlCannotConnectNow) {
		t.Errorf("restarting: %+v, before %+v", p, was)
	}
	p = w.kind(t, Primary, Gone, Hung)
	if p.PID != was.PID || p.Started != was.Started || p.Err != "" {
		t.Errorf("restarted: %+v, before %+v", p, was)
	}
}

// TestConnectionsFull: a server that refuses for want of connections is alive.
func TestConnectionsFull(t *testing.T) {
	s := newServer(t, "max_connections = 6", "superuser_reserved_connections = 2", "max_wal_senders = 0", "wal_level = minimal")
	s.ctl(t, "start")
	kept := watch(t, s.config(t))
	kept.kind(t, Primary)
	free := 5 // the sixth is kept, or else a trial's for a moment
	waitFor(t, "the server to be full", func() bool {
		if conn, err := s.dial(t.Context()); err == nil {
			t.Cleanup(func() { discard(conn) })
			free--
		}
		return free == 0
	})
	cfg := s.config(t)
	cfg.HungAfter = time.Nanosecond
	late := New(cfg)
	for range 3 {
		if p := late.Now(t.Context()); p.Kind != Unknown || !strings.Contains(p.Err, "53300") || p.PID == 0 {
			t.Errorf("full, to a newcomer: %+v", p)
		}
	}
	kept.kind(t, Primary, Gone, Hung, Starting)
}
