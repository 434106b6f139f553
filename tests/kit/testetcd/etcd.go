// Package testetcd runs an etcd server without TLS for unit tests.
package testetcd

import (
	"errors"
	"fmt"
	"net/url"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap"

	"pgha/tests/kit/must"
)

// Start starts etcd with its data in dir. stop closes the client and the server.
func Start(dir string) (c *clientv3.Client, stop func() error, err error) {
	cfg := embed.NewConfig()
	cfg.Dir, cfg.UnsafeNoFsync = dir, true
	cfg.ZapLoggerBuilder = embed.NewZapLoggerBuilder(zap.NewNop())
	anyPort := url.URL{Scheme: "http", Host: "127.0.0.1:0"}
	cfg.ListenPeerUrls, cfg.ListenClientUrls = []url.URL{anyPort}, []url.URL{anyPort}
	e, err := embed.StartEtcd(cfg)
	if err != nil {
		return nil, nil, fmt.Errorf("start etcd: %w", err)
	}
	select {
	case <-e.Server.ReadyNotify():
	case <-time.After(time.Minute):
		e.Close()
		return nil, nil, errors.New("etcd was not ready within a minute")
	}
	c, err = clientv3.New(clientv3.Config{Endpoints: []string{e.Clients[0].Addr().String()}, Logger: zap.NewNop()})
	if err != nil {
		e.Close()
		return nil, nil, err
	}
	return c, func() error {
		defer e.Close()
		return c.Close()
	}, nil
}

// New returns the client of an etcd that runs until the test ends.
func New(t testing.TB) *clientv3.Client {
	t.Helper()
	c, stop, err := Start(t.TempDir())
	must.Succeed(t, err)
	t.Cleanup(func() { must.Succeed(t, stop()) })
	return c
}

// Put writes a key and returns its revision.
func Put(t testing.TB, c *clientv3.Client, key, value string, options ...clientv3.OpOption) int64 {
	t.Helper()
	response, err := c.Put(t.Context(), key, value, options...)
	must.Succeed(t, err)
	return response.Header.Revision
}
