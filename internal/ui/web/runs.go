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
	// runTimeout bounds an operation, as the command line does by default.
	runTimeout = 2 * time.Minute
	runsKept   = 20
	runsAtOnce = 3
)

// run is an operation that was begun on this page, as far as it is.
type run struct {
	ID, Title, Actor string
	Began, Ended     time.Time
	Steps            []step
	Done             bool
	Error, Left      string
}

type step struct {
	After string // since the beginning
	Text  string
}

// runs are the operations that this node's page has begun, the newest last.
type runs struct {
	source Source

	mu  sync.Mutex
	all []*run
}

// begin starts an operation, which goes on when ctx ends, and returns its id.
func (r *runs) begin(ctx context.Context, kind, title, actor string, req json.RawMessage) (string, error) {
	id, err := uuid.NewRandom()
	if err != nil {
		return "", fmt.Errorf("make id of operation: %w", err)
	}
	now := &run{ID: id.String(), Title: title, Actor: actor, Began: time.Now()}
	r.mu.Lock()
	defer r.mu.Unlock()
	busy := 0
	for _, old := range r.all {
		if !old.Done {
			busy++
		}
	}
	if busy >= runsAtOnce {
		return "", errors.New("other operations that were begun on this page are still under way: wait until they have ended")
	}
	r.all = append(r.all, now)
	if over := len(r.all) - runsKept; over > 0 {
		r.all = slices.Delete(r.all, 0, over)
	}
	go r.carryOut(context.WithoutCancel(ctx), now, kind, req)
	return now.ID, nil
}

func (r *runs) carryOut(ctx context.Context, now *run, kind string, req json.RawMessage) {
	// The daemon ends it in time and says what is left; this is for a daemon that
	// has gone.
	ctx, cancel := context.WithTimeout(ctx, runTimeout+30*time.Second)
	defer cancel()
	o := api.OperationRequest{ID: now.ID, Actor: now.Actor, Timeout: runTimeout, Request: req}
	err := r.source.Operate(ctx, kind, o, nil, func(text string) {
		r.mu.Lock()
		defer r.mu.Unlock()
		now.Steps = append(now.Steps, step{seconds(time.Since(now.Began)), text})
	})
	r.mu.Lock()
	defer r.mu.Unlock()
	now.Done, now.Ended = true, time.Now()
	var failed *api.OperationError
	switch {
	case errors.As(err, &failed):
		now.Error, now.Left = failed.Err.Error(), failed.Left
	case err != nil:
		now.Error, now.Left = err.Error(), "look at the cluster's status and events"
	}
}

// get returns a copy.
func (r *runs) get(id string) (run, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, now := range r.all {
		if now.ID == id {
			c := *now
			c.Steps = slices.Clone(now.Steps)
			return c, true
		}
	}
	return run{}, false
}

// run shows an operation and its steps.
func (s *Server) run(w http.ResponseWriter, r *http.Request, v visitor) {
	now, ok := s.runs.get(r.PathValue("id"))
	if !ok {
		s.fail(w, http.StatusNotFound, "This page has begun no such operation, or pgha has started again since. The events say how it ended.")
		return
	}
	p := s.pageFor(v, s.watch.known())
	p.Title, p.Body = now.Title, now
	if !now.Done {
		p.Live = 1
	}
	s.show(w, http.StatusOK, "run", p)
}
