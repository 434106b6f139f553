package api

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"

	"pgha/internal/model/cluster"
)

// ErrAnswered is in an error of a peer that is there and has no answer.
var ErrAnswered = errors.New("answered")

// peerBody is the most that is read of a peer's answer, in bytes.
const peerBody = 4 << 20

// Call does one request with JSON both ways.
func Call(ctx context.Context, c *http.Client, method, url string, in, out any) error {
	req, err := newRequest(ctx, method, url, in)
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	return Do(c, req, out)
}

// newRequest makes a request with in as JSON, or without a body where in is nil.
func newRequest(ctx context.Context, method, url string, in any) (*http.Request, error) {
	var body io.Reader
	if in != nil {
		b, err := json.Marshal(in)
		if err != nil {
			return nil, fmt.Errorf("encode request: %w", err)
		}
		body = bytes.NewReader(b)
	}
	req, err := http.NewRequestWithContext(ctx, method, url, body)
	if err != nil {
		return nil, fmt.Errorf("make request: %w", err)
	}
	return req, nil
}

// Do sends a request and reads the answer as JSON into out, if that is not nil.
func Do(c *http.Client, req *http.Request, out any) error {
	url := req.URL
	resp, err := c.Do(req)
	if err != nil {
		return err // net/http names the method and the address
	}
	defer func() { _ = resp.Body.Close() }()
	data, err := io.ReadAll(io.LimitReader(resp.Body, peerBody))
	if err != nil {
		return fmt.Errorf("read answer of %s: %w", url, err)
	}
	if resp.StatusCode >= 300 {
		var e cluster.Error
		if json.Unmarshal(data, &e) == nil && e.Message != "" {
			return &e
		}
		return fmt.Errorf("%s %w %s", url, ErrAnswered, resp.Status)
	}
	if out == nil {
		return nil
	}
	if err := json.Unmarshal(data, out); err != nil {
		return fmt.Errorf("decode answer of %s: %w", url, err)
	}
	return nil
}
