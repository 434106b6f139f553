package web

import (
	"context"
	"net/http"
	"sync"
	"time"
)

// Finding is what an examination of the nodes has found wrong.
type Finding struct {
	Tone    string   // good, warn or bad
	Nodes   []string // none: the whole cluster
	Found   string
	Why     string
	Command string // mends it, or says in words what does
	On      []string
}

const (
	// examinedFresh is how long an examination is shown to others who ask: it looks
	// at all nodes' disks.
	examinedFresh = 15 * time.Second
	// examineTimeout is less than the answer may take.
	examineTimeout = 25 * time.Second
)

// examiner has the nodes examined, once for all who ask at the same time.
type examiner struct {
	look func(context.Context) ([]Finding, error) // nil: there is none

	mu    sync.Mutex
	found []Finding
	at    time.Time
}

func (e *examiner) examine(ctx context.Context) ([]Finding, time.Time, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if time.Since(e.at) < examinedFresh {
		return e.found, e.at, nil
	}
	ctx, cancel := context.WithTimeout(ctx, examineTimeout)
	defer cancel()
	found, err := e.look(ctx)
	if err != nil {
		return nil, time.Time{}, err
	}
	e.found, e.at = found, time.Now()
	return e.found, e.at, nil
}

type examination struct {
	At       time.Time
	Findings []Finding
}

// doctor shows what an examination finds now.
func (s *Server) doctor(w http.ResponseWriter, r *http.Request, v visitor) {
	if s.examiner.look == nil {
		s.fail(w, http.StatusNotFound, "There is no such page.")
		return
	}
	found, at, err := s.examiner.examine(r.Context())
	if err != nil {
		s.unwell(w, r, v, err)
		return
	}
	p := s.pageFor(v, s.watch.known())
	p.Title, p.Body = "Check", examination{at, found}
	s.show(w, http.StatusOK, "doctor", p)
}
