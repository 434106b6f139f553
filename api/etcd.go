package api

import (
	"context"
	"fmt"
	"io"
	"net/http"
)

// PathBundle is the endpoint that serves a node's part of a diagnostic report to data nodes.
const PathBundle = "/v1/bundle"

// PathEtcd is the endpoint that returns an [EtcdView].
const PathEtcd = "/v1/etcd"

// PathMetrics is the Prometheus endpoint.
const PathMetrics = "/metrics"

// EtcdView is the content of etcd, with secrets omitted.
type EtcdView struct {
	Status EtcdStatus `json:"status"`
	Keys   []EtcdKey  `json:"keys"`
}

// EtcdKey describes one etcd key.
type EtcdKey struct {
	Key      string `json:"key"`
	Revision int64  `json:"revision"` // modification revision
	Lease    string `json:"lease,omitempty"`
	Size     int    `json:"size"`            // value size in bytes
	Value    string `json:"value,omitempty"` // omitted if it may hold a secret
}

// Etcd returns the content of this node's etcd member.
func (l *Local) Etcd(ctx context.Context) (EtcdView, error) {
	return fetch[EtcdView](ctx, l, http.MethodGet, PathEtcd, nil)
}

// Metrics returns this node's metrics in the scrape format.
func (l *Local) Metrics(ctx context.Context) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://pgha"+PathMetrics, nil)
	if err != nil {
		return nil, fmt.Errorf("create request: %w", err)
	}
	resp, err := l.http.Do(req)
	if err != nil {
		return nil, localError(err)
	}
	defer func() { _ = resp.Body.Close() }()
	data, err := io.ReadAll(io.LimitReader(resp.Body, 16<<20))
	if err == nil && resp.StatusCode >= 300 {
		err = fmt.Errorf("the daemon answered %s", resp.Status)
	}
	return data, err
}
