//go:build full

package postgres

import (
	"context"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"
)

// A suspended server accepts connections but never responds.
func TestStatsOfSuspendedServer(t *testing.T) {
	s := newServer(t)
	reader := s.startWithReader(t)
	s.exec(t, "CREATE ROLE monitor LOGIN IN ROLE pg_monitor")
	mustStats(t, reader)
	shortTimeoutReader := s.reader(t, 300*time.Millisecond)
	pids := s.pids(t)
	s.signal(t, syscall.SIGSTOP, pids...)
	for range 3 {
		if got, err := shortTimeoutReader.Stats(t.Context()); err == nil {
			t.Errorf("a server that is stopped says %+v", got)
		}
	}
	// Concurrent callers share one result.
	var wg sync.WaitGroup
	answers := make([]Stats, 10)
	for i := range answers {
		wg.Go(func() { answers[i], _ = reader.Stats(t.Context()) })
	}
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, err := reader.Stats(ctx); err == nil {
		t.Error("an answer although the server is stopped")
	}
	s.signal(t, syscall.SIGCONT, pids...)
	wg.Wait()
	if answers[0].ConnectionsMax == 0 || slices.ContainsFunc(answers, func(a Stats) bool { return !a.At.Equal(answers[0].At) }) {
		t.Errorf("answers differ: %+v", answers)
	}

	// A restart breaks the persistent connection, and the next call reconnects.
	s.ctl(t, "restart", "-m", "immediate")
	mustStats(t, reader)
	s.ctl(t, "stop", "-m", "fast")
	if _, err := reader.Stats(t.Context()); err == nil {
		t.Error("an answer although there is no server")
	}
}
