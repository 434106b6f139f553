package server

import (
	"bufio"
	"context"
	"fmt"
	"net/http"
	"time"

	"pgha/api"
	"pgha/internal/host/logs"
	"pgha/internal/model/cluster"
)

const (
	// maxLogReaders limits the concurrent remote readers of a node's log.
	maxLogReaders        = 8
	logKeepaliveInterval = 2 * time.Second
)

// serveLogs streams this node's log, one record per line. The first empty line marks the end of the backlog; later ones are keepalives.
func (s *Server) serveLogs(w http.ResponseWriter, r *http.Request) {
	q, err := logs.ParseValues(r.URL.Query())
	if err != nil {
		api.Reply(w, nil, &cluster.Error{Code: cluster.CodeBadRequest, Message: err.Error()})
		return
	}
	if s.logReaders.Add(1) > maxLogReaders {
		s.logReaders.Add(-1)
		api.Reply(w, nil, &cluster.Error{Code: cluster.CodeUnavailable,
			Message: fmt.Sprintf("%d others read the log of %s already", maxLogReaders, s.n.Config.Name)})
		return
	}
	defer s.logReaders.Add(-1)
	control := http.NewResponseController(w)
	_ = control.SetReadDeadline(time.Time{}) // outlasts the server's read timeout
	w.Header().Set("Content-Type", "application/x-ndjson")
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	lines := make(chan []byte, 100)
	done := make(chan error, 1)
	send := func(line []byte) error {
		select {
		case lines <- line:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	go func() {
		done <- s.n.Paths.LogFiles().Stream(ctx, q, logs.Sink{
			Record: func(r logs.Record) error { return send(r.JSON()) },
			Past:   func() error { return send(nil) },
		})
		close(lines)
	}()
	out := bufio.NewWriter(w)
	keepalive := time.NewTicker(logKeepaliveInterval)
	defer keepalive.Stop()
	backlogSent := false
	for {
		var line []byte
		open := true
		select {
		case line, open = <-lines:
		case <-keepalive.C:
			if !backlogSent {
				continue // an empty line would end the backlog
			}
		}
		if !open {
			break
		}
		backlogSent = backlogSent || line == nil
		_ = control.SetWriteDeadline(time.Now().Add(api.LogSilence)) // drop a client that stops reading
		_, err := out.Write(append(line, '\n'))
		if err == nil && len(lines) == 0 {
			if err = out.Flush(); err == nil {
				err = control.Flush()
			}
		}
		if err != nil {
			cancel()
			for range lines { // drain until the goroutine exits
			}
			return
		}
	}
	if err := <-done; err != nil && !backlogSent {
		api.Reply(w, nil, err) // nothing was sent yet
		return
	}
	_ = out.Flush() // fails only if the client is gone
}
