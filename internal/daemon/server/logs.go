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
	// logReaders is how many may read a node's log at the same time over the network.
	logReaders = 8
	// logBeat is how often a reader that follows hears that the node is there.
	logBeat = 2 * time.Second
)

// serveLogs sends this node's log, a record a line. An empty line ends the past,
// and comes now and then afterwards.
func (s *Server) serveLogs(w http.ResponseWriter, r *http.Request) {
	q, err := logs.ParseValues(r.URL.Query())
	if err != nil {
		api.Reply(w, nil, &cluster.Error{Code: cluster.CodeBadRequest, Message: err.Error()})
		return
	}
	if s.logReaders.Add(1) > logReaders {
		s.logReaders.Add(-1)
		api.Reply(w, nil, &cluster.Error{Code: cluster.CodeUnavailable, Message: fmt.Sprintf("%d others read the log of %s already", logReaders, s.n.Config.Name)})
		return
	}
	defer s.logReaders.Add(-1)
	control := http.NewResponseController(w)
	_ = control.SetReadDeadline(time.Time{}) // it lasts longer than a request may take to arrive
	w.Header().Set("Content-Type", "application/x-ndjson")
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	lines := make(chan []byte, 100)
	ended := make(chan error, 1)
	send := func(line []byte) error {
		select {
		case lines <- line:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	go func() {
		ended <- s.n.Paths.LogFiles().Stream(ctx, q, logs.Sink{
			Record: func(r logs.Record) error { return send(r.JSON()) },
			Past:   func() error { return send(nil) },
		})
		close(lines)
	}()
	out := bufio.NewWriter(w)
	beat := time.NewTicker(logBeat)
	defer beat.Stop()
	past := false
	for {
		var line []byte
		open := true
		select {
		case line, open = <-lines:
		case <-beat.C:
			if !past {
				continue // an empty line would say that it was all
			}
		}
		if !open {
			break
		}
		past = past || line == nil
		_ = control.SetWriteDeadline(time.Now().Add(api.LogSilence)) // who takes nothing is let go
		_, err := out.Write(append(line, '\n'))
		if err == nil && len(lines) == 0 {
			if err = out.Flush(); err == nil {
				err = control.Flush()
			}
		}
		if err != nil {
			cancel()
			for range lines { // the reader ends
			}
			return
		}
	}
	if err := <-ended; err != nil && !past {
		api.Reply(w, nil, err) // nothing was sent yet
		return
	}
	_ = out.Flush() // when the client has gone there is nobody to tell
}
