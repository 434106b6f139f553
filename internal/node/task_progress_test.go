package node

import (
	"context"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"pgha/api"
	"pgha/internal/base/stall"
	"pgha/internal/model/config"
)

func TestProgressOfTaskReachesCaller(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	seen := make(chan struct{})
	n := New(config.Paths{}, config.File{Name: "n1"}, config.State{}, discardLog(), Deps{})
	Task[None, string]{Name: "work", RunsOnWitness: true}.Register(n, func(ctx context.Context, _ None) (string, error) {
		stall.Advance(ctx)
		select {
		case <-seen:
		case <-ctx.Done():
		}
		return "done", ctx.Err()
	})
	peer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { n.handleTask(w, r, "work", true) }))
	defer peer.Close()
	client := &http.Client{Transport: retryTransport{n, &http.Transport{DisableKeepAlives: true}}}
	ctx = stall.OnProgress(ctx, sync.OnceFunc(func() { close(seen) }))
	var answer string
	if err := api.Call(receiveProgress(ctx), client, http.MethodPost, peer.URL, None{}, &answer); err != nil || answer != "done" {
		t.Errorf("the task ended with %q, %v", answer, err)
	}
}
