package api

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"time"

	"pgha/internal/host/logs"
)

// PathLogs is the endpoint that streams a node's log.
const PathLogs = "/v1/logs"

const (
	// LogSilence is the idle timeout of a log stream, after which the node counts as unreachable.
	LogSilence = 10 * time.Second
	// logSearchTimeout bounds the wait for the first line, since the node may have a large log to search.
	logSearchTimeout = time.Minute
)

// Logs reads a member's log, as a [logs.Stream].
func (m *Members) Logs(name string) logs.Stream {
	return func(ctx context.Context, q logs.Query, sink logs.Sink) error {
		ctx, cancel := context.WithCancelCause(ctx)
		defer cancel(nil)
		idleTimer := time.AfterFunc(logSearchTimeout, func() { cancel(errors.New("the node stopped responding")) })
		defer idleTimer.Stop()
		body, err := m.Get(ctx, name, PathLogs+"?"+q.Values().Encode())
		if err != nil {
			return err
		}
		defer func() { _ = body.Close() }()
		caughtUp := false
		s := bufio.NewScanner(body)
		s.Buffer(nil, maxLineBytes)
		var prevTime time.Time
		for s.Scan() {
			idleTimer.Stop() // a slow sink, such as a pager, is not a silent node
			if len(s.Bytes()) > 0 {
				r := logs.Parse(s.Bytes(), prevTime)
				prevTime = r.Time
				err = sink.Record(r)
			} else if !caughtUp {
				caughtUp = true
				err = sink.Past()
			}
			if err != nil {
				return err
			}
			idleTimer.Reset(LogSilence)
		}
		switch {
		case ctx.Err() != nil && !errors.Is(context.Cause(ctx), context.Canceled):
			return context.Cause(ctx)
		case s.Err() != nil:
			return fmt.Errorf("read the node's log: %w", s.Err())
		case !caughtUp:
			return errors.New("the log stream ended unexpectedly")
		}
		return nil
	}
}
