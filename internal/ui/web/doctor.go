package web

import (
	"context"
	"net/http"
	"sync"
	"time"
)

// Finding is a result of the doctor checks.
type Finding struct {
	Tone    string   // good, warn or bad
	Nodes   []string // empty if cluster-wide
	Found   string
	Why     string
	Command string // repair command or instructions
	On      []string
}

const (
	// doctorCacheTTL limits how often the checks run, because they inspect every node's disks.
	doctorCacheTTL = 15 * time.Second
	// doctorTimeout is shorter than writeTimeout.
	doctorTimeout = 25 * time.Second
)

// doctorCache shares a run of the doctor checks among concurrent requests.
type doctorCache struct {
	check func(context.Context) ([]Finding, error) // nil if disabled

	mu        sync.Mutex
	findings  []Finding
	checkedAt time.Time
}

func (c *doctorCache) get(ctx context.Context) ([]Finding, time.Time, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Since(c.checkedAt) < doctorCacheTTL {
		return c.findings, c.checkedAt, nil
	}
	ctx, cancel := context.WithTimeout(ctx, doctorTimeout)
	defer cancel()
	findings, err := c.check(ctx)
	if err != nil {
		return nil, time.Time{}, err
	}
	c.findings, c.checkedAt = findings, time.Now()
	return c.findings, c.checkedAt, nil
}

type doctorPage struct {
	At       time.Time
	Findings []Finding
}

func (s *Server) handleDoctor(w http.ResponseWriter, r *http.Request, v visitor) {
	if s.checks.check == nil {
		s.renderError(w, http.StatusNotFound, "There is no such page.")
		return
	}
	findings, at, err := s.checks.get(r.Context())
	if err != nil {
		s.renderUnavailable(w, r, v, err)
		return
	}
	p := s.newPage(v, s.cache.lastStatus())
	p.Title, p.Body = "Doctor", doctorPage{at, findings}
	s.render(w, http.StatusOK, "doctor", p)
}
