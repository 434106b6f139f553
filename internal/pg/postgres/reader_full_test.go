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

// TestStatsSilent stops the whole server, which then takes connections and answers
// nothing.
func TestStatsSilent(t *testing.T) {
	s := newServer(t)
	patient := s.monitored(t)
	s.exec(t, "CREATE ROLE monitor LOGIN IN ROLE pg_monitor")
	stats(t, patient)
	hasty := s.reader(t, 300*time.Millisecond)
	pids := s.pids(t)
	s.signal(t, syscall.SIGSTOP, pids...)
	for range 3 {
		if got, err := hasty.Stats(t.Context()); err == nil {
			t.Errorf("a server that is stopped says %+v", got)
		}
	}
	// Everybody who asks meanwhile waits for the same answer.
	var all sync.WaitGroup
	answers := make([]Stats, 10)
	for i := range answers {
		all.Go(func() { answers[i], _ = patient.Stats(t.Context()) })
	}
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if _, err := patient.Stats(ctx); err == nil {
		t.Error("an answer although the server is stopped")
	}
	s.signal(t, syscall.SIGCONT, pids...)
	all.Wait()
	if answers[0].ConnectionsMax == 0 || slices.ContainsFunc(answers, func(a Stats) bool { return !a.At.Equal(answers[0].At) }) {
		t.Errorf("answers differ: %+v", answers)
	}

	// The kept connection ends with the server, and the next question finds the new one.
	s.ctl(t, "restart", "-m", "immediate")
	stats(t, patient)
	s.ctl(t, "stop", "-m", "fast")
	if _, err := patient.Stats(t.Context()); err == nil {
		t.Error("an answer although there is no server")
	}
}
