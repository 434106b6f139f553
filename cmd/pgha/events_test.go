package main

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"pgha/api"
	"pgha/internal/model/config"
)

// startFakeDaemon serves handler on a temporary Unix socket and returns a client.
func startFakeDaemon(t *testing.T, handler http.HandlerFunc) *api.Local {
	t.Helper()
	dir, err := os.MkdirTemp("", "pgha") // t.TempDir may be too long for a socket
	if err != nil {
		t.Fatal(err)
	}
	p := config.Paths{Run: dir}
	l, err := net.Listen("unix", p.Socket())
	if err != nil {
		t.Fatal(err)
	}
	s := &http.Server{Handler: handler, ReadHeaderTimeout: time.Minute}
	go func() { _ = s.Serve(l) }()
	t.Cleanup(func() { _ = errors.Join(s.Close(), os.RemoveAll(dir)) })
	return api.NewLocal(p)
}

// TestFollowEvents checks that events --follow survives a daemon restart without repeating events.
func TestFollowEvents(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	noon := time.Date(2026, 1, 2, 12, 0, 0, 0, time.UTC)
	event := func(text string, after time.Duration) api.Event {
		return api.Event{At: noon.Add(after), Node: "n1", Text: text}
	}
	var queries []string
	local := startFakeDaemon(t, func(w http.ResponseWriter, r *http.Request) {
		queries = append(queries, r.URL.Query().Get("limit")+" "+r.URL.Query().Get("since"))
		events := []api.Event{event("one", 0), event("two", time.Hour)}
		if len(queries) > 1 {
			events = []api.Event{event("late", time.Hour-time.Second), event("two", time.Hour), event("three", 2*time.Hour)}
		}
		for _, e := range events {
			_ = json.NewEncoder(w).Encode(e)
		}
		_, _ = io.WriteString(w, `{"at":`)
		_ = http.NewResponseController(w).Flush()
		panic(http.ErrAbortHandler)
	})
	var shown []string
	var err error
	_, stderr := captureOutput(t, "", func() {
		err = followEvents(ctx, local, time.Time{}, 50, func(e api.Event) {
			if shown = append(shown, e.Text); e.Text == "three" {
				cancel()
			}
		})
	})
	if diff := cmp.Diff([]string{"one", "two", "late", "three"}, shown); diff != "" || err != nil {
		t.Errorf("%v, (-want +got):\n%s", err, diff)
	}
	if diff := cmp.Diff([]string{"50 ", "0 2026-01-02T12:59:00Z"}, queries); diff != "" {
		t.Errorf("asked for (-want +got):\n%s", diff)
	}
	if strings.Count(stderr, "the daemon disconnected") != 1 {
		t.Errorf("standard error: %q", stderr)
	}
	if err := followEvents(t.Context(), api.NewLocal(config.Paths{Run: t.TempDir()}),
		time.Time{}, 0, nil); !errors.Is(err, api.ErrNotRunning) {
		t.Errorf("without a daemon: %v", err)
	}
}

func TestTruncatedStreamIsAnError(t *testing.T) {
	local := startFakeDaemon(t, func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.WriteString(w, "{}\n{")
		_ = http.NewResponseController(w).Flush()
		if r.Method == http.MethodGet && r.URL.Query().Get("limit") == "7" {
			<-r.Context().Done()
		}
		panic(http.ErrAbortHandler)
	})
	if err := local.Events(t.Context(), time.Time{}, 0, false, func(api.Event) {}); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("events: %v", err)
	}
	errTimeout := errors.New("it takes too long")
	ctx, cancel := context.WithTimeoutCause(t.Context(), 100*time.Millisecond, errTimeout)
	defer cancel()
	if err := local.Events(ctx, time.Time{}, 7, false, func(api.Event) {}); !errors.Is(err, errTimeout) {
		t.Errorf("events that never end: %v", err)
	}
	var opErr *api.OperationError
	if err := local.Operate(t.Context(), "x", api.OperationRequest{}, nil, func(string) {}); !errors.As(err, &opErr) ||
		!strings.Contains(err.Error(), "disconnected") {
		t.Errorf("an operation: %v", err)
	}
}
