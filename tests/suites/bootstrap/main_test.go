//go:build full

// Package bootstrap tests pgha as its users run it: the real program on hosts in
// network namespaces, with real PostgreSQL, Patroni, HAProxy, etcd and nftables,
// and real clients. Tests assert order and safety, never speed.
package bootstrap

import (
	"context"
	"os"
	"testing"
	"time"

	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
	"pgha/tests/kit/testbed"
)

// bin is the binary under test: PGHA_BIN, or one built by TestMain.
var bin string

func TestMain(m *testing.M) {
	lab.MaybeInit()
	os.Exit(clustertest.Main(m, &bin))
}

// newBed creates an empty testbed that is torn down with the test.
func newBed(t *testing.T, opts ...func(*lab.Options)) *testbed.Bed {
	t.Helper()
	return clustertest.NewBed(t, bin, opts...)
}

// timeoutCtx returns a context for one wait. Timeouts are generous: they catch hangs and do not measure speed.
func timeoutCtx(t *testing.T, d time.Duration) context.Context {
	t.Helper()
	return clustertest.Within(t, d)
}
