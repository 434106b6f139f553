//go:build integration || full

package postgres

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"

	"pgha/tests/kit/must"
	"pgha/tests/kit/wait"
)

func TestPrimaryAndStandby(t *testing.T) {
	s := newServer(t, "synchronous_standby_names = 's2'", "synchronous_commit = local")
	s.ctl(t, "start")
	w := watch(t, s.config(t))
	p := w.waitKind(t, Primary)
	if p.PID != s.postmaster(t) || p.Started == 0 || p.Timeline != 1 || p.WriteLSN == 0 || p.DiskTotal == 0 || p.DiskFree > p.DiskTotal ||
		p.Streaming || p.Replicas != nil || p.SyncStandbys != nil || p.Err != "" {
		t.Errorf("primary: %+v", p)
	}

	b := s.standby(t, "s2")
	b.ctl(t, "start")
	wb := watch(t, b.config(t))
	p = wb.waitUntil(t, "the standby to stream", func(p Probe) bool { return p.Streaming })
	if p.Kind != Recovery || p.PID != b.postmaster(t) || p.Timeline != 1 || p.StreamedAt != p.At || p.WriteLSN != 0 || p.Err != "" {
		t.Errorf("standby: %+v", p)
	}
	s.exec(t, "CREATE TABLE t AS SELECT generate_series(1, 10000)")
	written := w.ProbeNow(t.Context()).WriteLSN
	p = wb.waitUntil(t, "the standby to catch up", func(p Probe) bool { return p.ReplayedLSN >= written })
	if p.ReceivedLSN < p.ReplayedLSN {
		t.Errorf("received less than replayed: %+v", p)
	}
	p = w.waitUntil(t, "the standby to be synchronous and up to date", func(p Probe) bool {
		return len(p.SyncStandbys) == 1 && len(p.Replicas) == 1 && p.Replicas[0].LagBytes == 0
	})
	if p.Replicas[0].ReplyTime.IsZero() {
		t.Errorf("a streaming standby without a sign of life: %+v", p)
	}
	p.Replicas[0].ReplyTime = time.Time{}
	want := []Replica{{Name: "s2", User: "postgres", State: "streaming", SyncState: "sync"}}
	if diff := cmp.Diff(want, p.Replicas); diff != "" || p.SyncStandbys[0] != "s2" {
		t.Errorf("replicas (-want +got), synchronous %v:\n%s", p.SyncStandbys, diff)
	}

	testTerminateWalSenders(t, b, w)

	streamed := wb.waitUntil(t, "the standby to stream again", func(p Probe) bool { return p.Streaming })
	b.ctl(t, "promote")
	p = wb.waitKind(t, Primary, Unknown, Gone, Starting, Hung)
	if p.PID != streamed.PID || p.Started != streamed.Started || p.Timeline != 2 || p.Streaming ||
		p.StreamedAt < streamed.StreamedAt || p.ReceivedLSN != 0 {
		t.Errorf("promoted: %+v, last streaming %+v", p, streamed)
	}
}

// testTerminateWalSenders suspends the standby, leaving the primary with an unresponsive replication connection.
func testTerminateWalSenders(t *testing.T, b *server, w *testWatcher) {
	t.Helper()
	if n, err := w.TerminateWalSenders(t.Context(), "nobody"); n != 0 || err != nil {
		t.Errorf("terminate nobody's walsenders: %d, %v", n, err)
	}
	frozen := b.pids(t)
	b.signal(t, syscall.SIGSTOP, frozen...)
	n, err := w.TerminateWalSenders(t.Context(), "s2")
	if n != 1 || err != nil {
		t.Errorf("terminate the standby's walsenders: %d, %v, want 1", n, err)
	}
	p := w.waitUntil(t, "the standby's connection to end", func(p Probe) bool { return p.Kind == Primary && len(p.Replicas) == 0 })
	if len(p.SyncStandbys) > 0 {
		t.Errorf("synchronous without a connection: %+v", p)
	}
	b.signal(t, syscall.SIGCONT, frozen...)
	w.waitUntil(t, "the standby to come back", func(p Probe) bool { return len(p.Replicas) == 1 && p.Replicas[0].State == "streaming" })
}

// TestPostmasterKilled kills the postmaster while a session is busy. The session keeps running, and can commit, until its next wait.
func TestPostmasterKilled(t *testing.T) {
	s := newServer(t)
	s.ctl(t, "start")
	cfg := s.config(t)
	cfg.Interval = time.Hour // only the pidfd triggers probes
	w := watch(t, cfg)
	w.waitUntil(t, "the primary", func(p Probe) bool { return p.Kind == Primary })

	conn, busy := s.session(t)
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		_, _ = conn.Exec(ctx, "SELECT count(*) FROM generate_series(1, 1000000000000)")
	}()
	t.Cleanup(func() { cancel(); <-done })
	wait.Until(t, "the session to be at work", func() bool {
		c, err := s.dial(t.Context())
		must.Succeed(t, err)
		defer forceClose(c)
		var active bool
		must.Succeed(t, c.QueryRow(t.Context(), "SELECT state = 'active' FROM pg_stat_activity WHERE pid = $1", busy).Scan(&active))
		return active
	})
	pid := s.postmaster(t)
	killed := time.Now()
	s.signal(t, syscall.SIGKILL, pid)
	p := w.waitUntil(t, "the end of the postmaster", func(p Probe) bool { return p.Kind != Primary }, Gone)
	t.Logf("the postmaster's end was seen after %v", time.Since(killed))
	if p.Kind != Unknown || p.PID != 0 {
		t.Errorf("after the postmaster's end: %+v", p)
	}
	wait.Until(t, "the busy session to be alone", func() bool {
		return slices.Equal(slices.DeleteFunc(s.pids(t), func(pid int) bool {
			holds, err := holdsSharedMemory(pid)
			return err == nil && !holds // the logger exits last
		}), []int{busy})
	})
	for range 20 {
		w.waitUntil(t, "a look at the busy session", func(p Probe) bool {
			return p.Kind == Unknown && strings.HasSuffix(p.Err, "processes still attached to its shared memory: 1")
		}, Gone)
	}
	checkGone(t, s.data, false)
	// The session is still detected without the segment and the PID file.
	removeSegment(t, s.data)
	checkGone(t, s.data, false)
	must.Succeed(t, os.Remove(filepath.Join(s.data, "postmaster.pid")))
	checkGone(t, s.data, false)

	killed = time.Now()
	s.signal(t, syscall.SIGKILL, busy)
	w.waitUntil(t, "the server to be gone", func(p Probe) bool { return p.Kind == Gone })
	t.Logf("the last session's end was seen after %v", time.Since(killed))
	checkGone(t, s.data, true)
}

// TestKilledWhileStopped kills a suspended postmaster during a probe. The pidfd must interrupt the probe.
func TestKilledWhileStopped(t *testing.T) {
	s := newServer(t)
	s.ctl(t, "start")
	cfg := s.config(t)
	cfg.Timeout = time.Hour
	w := watch(t, cfg)
	p := w.waitKind(t, Primary)
	pids := s.pids(t)
	s.signal(t, syscall.SIGSTOP, pids...)
	wait.Until(t, "a question to be out", func() bool { // the last probe gets old
		return w.now()-w.Latest().At > 10*cfg.Interval
	})
	s.signal(t, syscall.SIGKILL, p.PID)
	w.waitUntil(t, "the postmaster's end", func(p Probe) bool { return p.Kind == Unknown && p.PID == 0 }, Gone, Hung)
	s.signal(t, syscall.SIGKILL, pids...)
	w.waitKind(t, Gone)
}

// TestKilledAfterAnswer kills the postmaster after it responds but before the response is evaluated.
func TestKilledAfterAnswer(t *testing.T) {
	s := newServer(t)
	s.ctl(t, "start")
	pid := s.postmaster(t)
	pidfd, err := unix.PidfdOpen(pid, 0)
	must.Succeed(t, err)
	defer unix.Close(pidfd)
	cfg := s.config(t)
	now, reading := New(cfg).cfg.Now, 0
	cfg.Now = func() time.Duration {
		if reading++; reading == 3 { // after the readings by New and before the query
			s.signal(t, syscall.SIGKILL, pid)
			wait.Until(t, "the postmaster to end", func() bool { return hasExited(pidfd) })
		}
		return now()
	}
	if p := New(cfg).ProbeNow(t.Context()); p.Kind != Unknown && p.Kind != Gone || p.PID != 0 || p.Timeline != 0 {
		t.Errorf("of a server that has just ended: %+v", p)
	}
	if reading < 3 {
		t.Errorf("the clock was read %d times: the postmaster was never killed", reading)
	}
}

func TestStopAndStart(t *testing.T) {
	s := newServer(t)
	s.ctl(t, "start")
	w := watch(t, s.config(t))
	first := w.waitKind(t, Primary)
	s.ctl(t, "restart", "-m", "fast")
	second := w.waitUntil(t, "the next server", func(p Probe) bool { return p.Kind == Primary && p.PID != first.PID }, Hung)
	if second.PID != s.postmaster(t) || second.Started == first.Started && second.PID == first.PID {
		t.Errorf("restarted: %+v, before %+v", second, first)
	}

	_, stopped := s.session(t)
	s.signal(t, syscall.SIGSTOP, stopped) // holds the shutdown up
	s.ctl(t, "stop", "-m", "fast", "--no-wait")
	if p := w.waitKind(t, Starting, Gone, Hung); p.PID != second.PID {
		t.Errorf("shutting down: %+v", p)
	}
	s.signal(t, syscall.SIGCONT, stopped)
	if p := w.waitKind(t, Gone, Hung); p.PID != 0 || p.Started != 0 || p.Err != "" || p.DiskTotal == 0 {
		t.Errorf("stopped: %+v", p)
	}
	checkGone(t, s.data, true)
	if _, err := w.TerminateWalSenders(t.Context(), "s2"); !errors.Is(err, ErrNoServer) {
		t.Errorf("terminate walsenders of a stopped server: %v", err)
	}

	// In recovery and refusing connections.
	s.write(t, "standby.signal", "")
	s.set(t, "hot_standby = off")
	s.ctl(t, "start", "-W")
	w.waitKind(t, Starting, Hung)
	s.ctl(t, "stop", "-m", "immediate")
	w.waitKind(t, Gone)
}

// TestProbeNow uses a Watcher without Run, as a CLI command would.
func TestProbeNow(t *testing.T) {
	s := newServer(t)
	w := New(s.config(t))
	if p := w.Latest(); p.Kind != Unknown || p.Err == "" {
		t.Errorf("before the first probe: %+v", p)
	}
	if p := w.ProbeNow(t.Context()); p.Kind != Gone {
		t.Errorf("not started: %+v", p)
	}
	s.ctl(t, "start")
	p := w.ProbeNow(t.Context())
	if p.Kind != Primary {
		t.Errorf("started: %+v", p)
	}
	if diff := cmp.Diff(p, w.Latest()); diff != "" {
		t.Errorf("the latest is another (-want +got):\n%s", diff)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if p := w.ProbeNow(ctx); p.Kind != Unknown || !strings.Contains(p.Err, "canceled") {
		t.Errorf("cancelled: %+v", p)
	}
	if p := w.Latest(); p.Kind != Primary {
		t.Errorf("a probe that was cancelled is the latest: %+v", p)
	}
	if n, err := w.TerminateWalSenders(t.Context(), "s2"); n != 0 || err != nil {
		t.Errorf("terminate walsenders: %d, %v", n, err)
	}

	// The listener on the socket belongs to a different data directory.
	other := emptyServer(t)
	must.Succeed(t, os.Mkdir(other.data, 0o700))
	stranger := startProcessIn(t, other.data)
	other.write(t, "postmaster.pid", pidFile(stranger, startTime(t, stranger)))
	cfg := s.config(t)
	cfg.DataDir = other.data
	if p := New(cfg).ProbeNow(t.Context()); p.Kind != Unknown || !strings.Contains(p.Err, "listens on the socket") {
		t.Errorf("another server's socket: %+v", p)
	}
}
