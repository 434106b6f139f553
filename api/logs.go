package api

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"time"

	"pgha/internal/host/logs"
)

// PathLogs is where a node reads its log out.
const PathLogs = "/v1/logs"

const (
	// LogSilence is after how long without a word a node that reads its log out is taken
	// for gone.
	LogSilence = 10 * time.Second
	// logSearch bounds the wait for its first word: it may have much to read.
	logSearch = time.Minute
)

// Logs reads a member's log, as a [logs.Stream].
func (m *Members) Logs(name string) logs.Stream {
	return func(ctx context.Context, q logs.Query, to logs.Sink) error {
		ctx, cancel := context.WithCancelCause(ctx)
		defer cancel(nil)
		silent := time.AfterFunc(logSearch, func() { cancel(errors.New("it says nothing more")) })
		defer silent.Stop()
		body, err := m.Get(ctx, name, PathLogs+"?"+q.Values().Encode())
		if err != nil {
			return err
		}
		defer func() { _ = body.Close() }()
		past := false
		s := bufio.NewScanner(body)
		s.Buffer(nil, streamLine)
		var before time.Time
		for s.Scan() {
			silent.Stop() // a slow sink, such as a pager, is not a silent node
			if len(s.Bytes()) > 0 {
				r := logs.Parse(s.Bytes(), before)
				before = r.Time
				err = to.Record(r)
			} else if !past {
				past = true
				err = to.Past()
			}
			if err != nil {
				return err
			}
			silent.Reset(LogSilence)
		}
		switch {
		case ctx.Err() != nil && !errors.Is(context.Cause(ctx), context.Canceled):
			return context.Cause(ctx)
		case s.Err() != nil:
			return fmt.Errorf("read its log: %w", s.Err())
		case !past:
			return errors.New("its log breaks off")
		}
		return nil
	}
}
