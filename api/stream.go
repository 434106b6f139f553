package api

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"

	"pgha/internal/model/cluster"
)

// streamLine bounds a line of an answer, in bytes.
const streamLine = 4 << 20

// stream asks the daemon for an answer of many lines, each a JSON value, and
// hands them to line until that says that it was the last. It returns the last
// that came. If the daemon went away meanwhile, the error is an [io.ErrUnexpectedEOF].
func (l *Local) stream(ctx context.Context, method, path string, in any, line func(json.RawMessage) (last bool, err error)) (json.RawMessage, error) {
	req, err := newRequest(ctx, method, "http://pgha"+path, in)
	if err != nil {
		return nil, err
	}
	resp, err := l.http.Do(req)
	if err != nil {
		return nil, localError(err)
	}
	defer func() { _ = resp.Body.Close() }()
	if resp.StatusCode >= 300 {
		data, err := io.ReadAll(io.LimitReader(resp.Body, peerBody))
		if err != nil {
			return nil, fmt.Errorf("read answer: %w", err)
		}
		var e cluster.Error
		if json.Unmarshal(data, &e) == nil && e.Message != "" {
			return nil, &e
		}
		return nil, fmt.Errorf("the daemon answered %s", resp.Status)
	}
	var last json.RawMessage
	s := bufio.NewScanner(resp.Body)
	s.Buffer(nil, streamLine)
	for s.Scan() {
		last = bytes.Clone(s.Bytes())
		end, err := line(last)
		if err != nil && s.Err() != nil {
			break // it is half a line
		}
		if end || err != nil {
			return last, err
		}
	}
	if err := s.Err(); err != nil {
		return last, fmt.Errorf("read answer: %w", err)
	}
	return last, nil
}

// localError says in words why the daemon could not be spoken to.
func localError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, os.ErrNotExist), errors.Is(err, syscall.ECONNREFUSED):
		return ErrNotRunning
	case errors.Is(err, os.ErrPermission):
		return errors.New("speak to pgha: this needs root: run it with sudo")
	}
	return err
}
