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

// ErrAnswered means that a peer was reachable but returned an error status without an error body.
var ErrAnswered = errors.New("answered")

const maxResponseBytes = 4 << 20

// Call sends in as JSON and decodes the JSON response into out.
func Call(ctx context.Context, c *http.Client, method, url string, in, out any) error {
	req, err := newRequest(ctx, method, url, in)
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", "application/json")
	return Do(c, req, out)
}

// newRequest builds a request with in as its JSON body, or without a body if in is nil.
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
		return nil, fmt.Errorf("create request: %w", err)
	}
	return req, nil
}

// Do sends req and decodes the JSON response into out, unless out is nil.
func Do(c *http.Client, req *http.Request, out any) error {
	url := req.URL
	resp, err := c.Do(req)
	if err != nil {
		return err // net/http names the method and the address
	}
	defer func() { _ = resp.Body.Close() }()
	data, err := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes))
	if err != nil {
		return fmt.Errorf("read response from %s: %w", url, err)
	}
	if resp.StatusCode >= 300 {
		if refusal := decodeRefusal(data); refusal != nil {
			return refusal
		}
		return fmt.Errorf("%s %w %s", url, ErrAnswered, resp.Status)
	}
	if out == nil {
		return nil
	}
	if err := json.Unmarshal(data, out); err != nil {
		return fmt.Errorf("decode response from %s: %w", url, err)
	}
	return nil
}

// decodeRefusal returns the [cluster.Error] in the body of an error response, or nil if the body is something else.
func decodeRefusal(body []byte) *cluster.Error {
	var e cluster.Error
	if json.Unmarshal(body, &e) != nil || e.Message == "" {
		return nil
	}
	return withLegacyReason(&e)
}
