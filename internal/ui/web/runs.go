package web

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/google/uuid"

	"pgha/api"
)

const (
	maxRetainedRuns   = 20
	maxConcurrentRuns = 3
)

// run is the progress of an operation started from the web UI.
type run struct {
	ID, Title, Actor string
	Began, Ended     time.Time
	Steps            []step
	Done             bool
	Error, Left      string
}

type step struct {
	After string // time since the start
	Text  string
}

// runTracker holds the operations started from this node's web UI, newest last.
type runTracker struct {
	source Source

	mu   sync.Mutex
	runs []*run
}

// start starts an operation and returns its ID. The operation outlives ctx.
func (r *runTracker) start(ctx context.Context, kind, title, actor string, req json.RawMessage) (string, error) {
	id, err := uuid.NewRandom()
	if err != nil {
		return "", fmt.Errorf("generate operation ID: %w", err)
	}
	op := &run{ID: id.String(), Title: title, Actor: actor, Began: time.Now()}
	r.mu.Lock()
	defer r.mu.Unlock()
	active := 0
	for _, old := range r.runs {
		if !old.Done {
			active++
		}
	}
	if active >= maxConcurrentRuns {
		return "", errors.New("other operations started from this page are still running: wait for them to finish")
	}
	r.runs = append(r.runs, op)
	if excess := len(r.runs) - maxRetainedRuns; excess > 0 {
		r.runs = slices.Delete(r.runs, 0, excess)
	}
	go r.execute(context.WithoutCancel(ctx), op, kind, req)
	return op.ID, nil
}

func (r *runTracker) execute(ctx context.Context, op *run, kind string, req json.RawMessage) {
	o := api.OperationRequest{ID: op.ID, Actor: op.Actor, Request: req}
	err := r.source.Operate(ctx, kind, o, nil, func(text string) {
		r.mu.Lock()
		defer r.mu.Unlock()
		op.Steps = append(op.Steps, step{formatSeconds(time.Since(op.Began)), text})
	})
	r.mu.Lock()
	defer r.mu.Unlock()
	op.Done, op.Ended = true, time.Now()
	var opErr *api.OperationError
	switch {
	case errors.As(err, &opErr):
		op.Error, op.Left = opErr.Err.Error(), opErr.Left
	case err != nil:
		op.Error, op.Left = err.Error(), "check the cluster's status and events"
	}
}

// get returns a copy of a run.
func (r *runTracker) get(id string) (run, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, op := range r.runs {
		if op.ID == id {
			c := *op
			c.Steps = slices.Clone(op.Steps)
			return c, true
		}
	}
	return run{}, false
}

// handleRun serves the progress page of an operation.
func (s *Server) handleRun(w http.ResponseWriter, r *http.Request, v visitor) {
	op, ok := s.runs.get(r.PathValue("id"))
	if !ok {
		s.renderError(w, http.StatusNotFound, "This operation was not started from this page, or pgha has restarted since. "+
			"See the events for its result.")
		return
	}
	p := s.newPage(v, s.cache.lastStatus())
	p.Title, p.Body = op.Title, op
	if !op.Done {
		p.Live = 1
	}
	s.render(w, http.StatusOK, "run", p)
}
