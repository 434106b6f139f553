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

	"pgha/internal/base/neterr"
)

const maxLineBytes = 4 << 20

// stream passes each line of a JSON Lines response to onLine until that reports the last line. It returns the last line received.
// If the daemon disconnects, the error wraps [io.ErrUnexpectedEOF].
func (l *Local) stream(
	ctx context.Context, method, path string, in any, onLine func(json.RawMessage) (last bool, err error),
) (json.RawMessage, error) {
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
		data, err := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes))
		if err != nil {
			return nil, localError(fmt.Errorf("read response: %w", err))
		}
		if refusal := decodeRefusal(data); refusal != nil {
			return nil, refusal
		}
		return nil, fmt.Errorf("the daemon answered %s", resp.Status)
	}
	var last json.RawMessage
	s := bufio.NewScanner(resp.Body)
	s.Buffer(nil, maxLineBytes)
	for s.Scan() {
		last = bytes.Clone(s.Bytes())
		done, err := onLine(last)
		if err != nil && s.Err() != nil {
			break // truncated line
		}
		if done || err != nil {
			return last, err
		}
	}
	if err := s.Err(); err != nil {
		return last, localError(fmt.Errorf("read response: %w", err))
	}
	return last, nil
}

// localError translates a socket error for the operator.
func localError(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, os.ErrNotExist), errors.Is(err, syscall.ECONNREFUSED):
		return ErrNotRunning
	case errors.Is(err, os.ErrPermission):
		return errors.New("connect to the daemon: this needs root: run it with sudo")
	}
	return neterr.Describe("the daemon on this host", err)
}
