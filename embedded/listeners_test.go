package embedded

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"testing"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pgha/tests/kit/must"
	"pgha/tests/kit/testpki"
	"pgha/tests/kit/wait"
)

// startWithAuth starts a member that identifies callers by their certificate's common name. It also returns the CA and the log.
func startWithAuth(t *testing.T) (*Server, *testpki.CA, *logBuffer) {
	t.Helper()
	cfg, ca := singleMemberConfig(t)
	var out logBuffer
	cfg.Log = slog.New(slog.NewTextHandler(&out, nil))
	cfg.PatroniPrefix = "/service/demo/"
	nameOf := func(cs tls.ConnectionState) string { return cs.PeerCertificates[0].Subject.CommonName }
	cfg.Caller = func(cs tls.ConnectionState) (Caller, error) {
		switch name := nameOf(cs); name {
		case "n1":
			return CallerNode, nil
		case "patroni":
			return CallerPatroni, nil
		default:
			return "", fmt.Errorf("%s has no business here", name)
		}
	}
	cfg.Peer = func(cs tls.ConnectionState) error {
		if nameOf(cs) != "n1" {
			return errors.New("no member")
		}
		return nil
	}
	return mustStart(t, cfg), ca, &out
}

type logBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (l *logBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.Write(p)
}

func (l *logBuffer) count(substr string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return strings.Count(l.buf.String(), substr)
}

func connect(t *testing.T, url string, cfg *tls.Config) *clientv3.Client {
	t.Helper()
	c, err := clientv3.New(clientv3.Config{Endpoints: []string{url}, TLS: cfg, Logger: zap.NewNop()})
	must.Succeed(t, err)
	t.Cleanup(func() { _ = c.Close() }) // its context may already be canceled
	return c
}

// post calls the gateway and returns the status and the first chunk of the response.
func post(t *testing.T, cfg *tls.Config, url, body string) (int, string) {
	t.Helper()
	tr := &http.Transport{TLSClientConfig: cfg}
	defer tr.CloseIdleConnections()
	req, err := http.NewRequestWithContext(testContext(t), http.MethodPost, url, strings.NewReader(body))
	must.Succeed(t, err)
	resp, err := (&http.Client{Transport: tr}).Do(req)
	must.Succeed(t, err)
	defer resp.Body.Close()
	b := make([]byte, 4096)
	n, err := resp.Body.Read(b)
	if err != nil && !errors.Is(err, io.EOF) {
		t.Fatal(err)
	}
	return resp.StatusCode, string(b[:n])
}

// Every protocol and call type is subject to the same authorization.
func TestCallerAuthorization(t *testing.T) {
	s, ca, out := startWithAuth(t)
	url := s.cfg.ClientURL
	patroni := ca.Client(t, "patroni")
	c := connect(t, url, patroni)
	ctx := testContext(t)

	assertDenied := func(action string, err error) {
		t.Helper()
		if status.Code(err) != codes.PermissionDenied || !strings.Contains(err.Error(), "/service/demo/") {
			t.Errorf("%s by Patroni over gRPC: %v", action, err)
		}
	}
	lease, err := c.Grant(ctx, 30)
	must.Succeed(t, err)
	_, err = c.KeepAliveOnce(ctx, lease.ID)
	must.Succeed(t, err)
	_, err = c.Put(ctx, "/service/demo/leader", "n1", clientv3.WithLease(lease.ID))
	must.Succeed(t, err)
	_, err = c.Put(ctx, "/pgha/settings", "x")
	assertDenied("a write", err)
	_, err = c.Get(ctx, "", clientv3.WithFromKey())
	assertDenied("a read of everything", err)
	_, err = c.Revoke(ctx, lease.ID)
	assertDenied("the end of a lease", err)
	_, err = c.AuthEnable(ctx)
	assertDenied("auth", err)
	deniedSnapshot, err := c.Snapshot(ctx)
	must.Succeed(t, err)
	_, err = io.ReadAll(deniedSnapshot)
	assertDenied("a snapshot", err)
	for resp := range c.Watch(ctx, "/pgha/", clientv3.WithPrefix()) {
		if resp.Err() == nil {
			t.Errorf("Patroni may watch /pgha/: %+v", resp)
		}
	}
	// Different metadata forces a new stream. A denial cancels every watch on its stream.
	watchCtx, cancel := context.WithCancel(clientv3.WithRequireLeader(ctx))
	defer cancel()
	events := c.Watch(watchCtx, "/service/demo/", clientv3.WithPrefix(), clientv3.WithCreatedNotify())
	if r := <-events; !r.Created {
		t.Errorf("Patroni may not watch its keys: %+v", r)
	}

	// base64: /service/demo/leader, /service/demo/, /service/demo0, /pgha/settings
	const leader, first, last, foreign = "L3NlcnZpY2UvZGVtby9sZWFkZXI=", "L3NlcnZpY2UvZGVtby8=", "L3NlcnZpY2UvZGVtbzA=", "L3BnaGEvc2V0dGluZ3M="
	for _, r := range []struct {
		path, body string
		status     int
		substr     string
	}{
		{"/v3/kv/range", `{"key":"` + first + `","range_end":"` + last + `"}`, 200, leader},
		{"/v3/kv/range", `{"key":"` + foreign + `"}`, 403, "may not read"},
		{"/v3/kv/put", `{"key":"` + foreign + `","value":"eA=="}`, 403, "may not write"},
		{"/v3/kv/txn", `{"success":[{"request_put":{"key":"` + foreign + `"}}]}`, 403, "may not write"},
		{"/v3/kv/deleterange", `{"key":"` + first + `","range_end":"AA=="}`, 403, "may not delete"},
		{"/v3/lease/grant", `{"TTL":"30"}`, 200, `"TTL":"30"`},
		{"/v3/lease/keepalive", fmt.Sprintf(`{"ID":"%d"}`, lease.ID), 200, `"TTL":"30"`},
		{"/v3/lease/revoke", fmt.Sprintf(`{"ID":"%d"}`, lease.ID), 403, "may not revoke a lease"},
		{"/v3/watch", `{"create_request":{"key":"` + first + `","range_end":"` + last + `"}}`, 200, `"created":true`},
		{"/v3/watch", `{"create_request":{"key":"` + foreign + `"}}`, 403, "may not watch"},
		{"/v3/cluster/member/list", ``, 200, url},
		{"/v3/cluster/member/add", `{"peerURLs":["https://10.0.0.9:2380"]}`, 403, "membership"},
		{"/v3/maintenance/snapshot", `{}`, 403, "snapshot"},
		{"/v3/auth/enable", `{}`, 403, "may not"},
		{"/v3/lock/lock", `{}`, 404, ""},
	} {
		if code, body := post(t, patroni, url+r.path, r.body); code != r.status || !strings.Contains(body, r.substr) {
			t.Errorf("%s %s by Patroni: %d %s, want %d with %q", r.path, r.body, code, body, r.status, r.substr)
		}
	}

	other := ca.Client(t, "haproxy")
	if code, body := post(t, other, url+"/v3/kv/range", `{"key":"`+leader+`"}`); code != 403 ||
		!strings.Contains(body, "haproxy has no business here") {
		t.Errorf("a stranger: %d %s", code, body)
	}
	if _, err := connect(t, url, other).Get(ctx, "k"); status.Code(err) != codes.PermissionDenied {
		t.Errorf("a stranger over gRPC: %v", err)
	}

	n1 := connect(t, url, ca.Client(t, "n1"))
	_, err = n1.Put(ctx, "/pgha/settings", "x")
	must.Succeed(t, err)
	if code, body := post(t, ca.Client(t, "n1"), url+"/v3/kv/range", `{"key":"`+foreign+`"}`); code != 200 {
		t.Errorf("pgha itself by JSON: %d %s", code, body)
	}
	snap, err := n1.Snapshot(ctx)
	must.Succeed(t, err)
	if n, err := io.Copy(io.Discard, snap); err != nil || n == 0 {
		t.Errorf("a snapshot by pgha itself: %d bytes, %v", n, err)
	}
	must.Succeed(t, snap.Close())

	// Denials are rate-limited in the log.
	st, err := s.Status(ctx)
	must.Succeed(t, err)
	wait.Until(t, "the refusals to be logged", func() bool { return out.count("etcd has refused") >= 2 }) // logging is asynchronous
	if lines := out.count("etcd has refused"); st.Refused < 15 || lines != 2 {
		t.Errorf("%d refusals and %d lines that say so, want at least 15 and 2", st.Refused, lines)
	}
	// The key alone would also match etcd's warning about a slow write.
	if out.count("advice=") != 2 || out.count(`what="write \"/pgha/settings\""`) != 1 {
		t.Error("the log does not say what was refused, and what to do")
	}
}

func TestPeerPortRejectsNonMembers(t *testing.T) {
	s, ca, out := startWithAuth(t)
	get := func(cfg *tls.Config) error {
		tr := &http.Transport{TLSClientConfig: cfg}
		defer tr.CloseIdleConnections()
		req, err := http.NewRequestWithContext(testContext(t), http.MethodGet, s.cfg.PeerURL+"/members", nil)
		must.Succeed(t, err)
		resp, err := (&http.Client{Transport: tr}).Do(req)
		if err == nil {
			return resp.Body.Close()
		}
		return err
	}
	must.Succeed(t, get(ca.Client(t, "n1")))
	if err := get(ca.Client(t, "patroni")); err == nil {
		t.Error("the peer port serves somebody who is no member")
	}
	if err := get(testpki.New(t).Client(t, "n1")); err == nil {
		t.Error("the peer port serves another cluster's certificate")
	}
	wait.Until(t, "the log to say who was turned away", func() bool { return out.count("no member") == 1 })
}

// Neither an open watch over either protocol nor an idle connection blocks Stop, and nothing leaks.
func TestStopWithClients(t *testing.T) {
	s, ca, _ := startWithAuth(t)
	c := connect(t, s.cfg.ClientURL, ca.Client(t, "patroni"))
	// c.Watch would reconnect while the server stops, and c.Close can then hang inside etcd's client.
	watch, err := etcdserverpb.NewWatchClient(c.ActiveConnection()).Watch(testContext(t))
	must.Succeed(t, err)
	create := &etcdserverpb.WatchRequest_CreateRequest{CreateRequest: &etcdserverpb.WatchCreateRequest{Key: []byte("/service/demo/")}}
	must.Succeed(t, watch.Send(&etcdserverpb.WatchRequest{RequestUnion: create}))
	if created, err := watch.Recv(); err != nil || created.Canceled {
		t.Fatalf("create a watch: %v, %v", created, err)
	}
	tr := &http.Transport{TLSClientConfig: ca.Client(t, "patroni")}
	defer tr.CloseIdleConnections()
	req, err := http.NewRequestWithContext(testContext(t), http.MethodPost, s.cfg.ClientURL+"/v3/watch",
		strings.NewReader(`{"create_request":{"key":"L3NlcnZpY2UvZGVtby8="}}`))
	must.Succeed(t, err)
	resp, err := (&http.Client{Transport: tr}).Do(req)
	must.Succeed(t, err)
	defer resp.Body.Close()
	s.Stop()
	_, _ = io.ReadAll(resp.Body) // must return, with or without an error
	mustStart(t, s.cfg).Stop()   // its ports are free
}
