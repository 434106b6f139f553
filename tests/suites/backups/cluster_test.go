//go:build full

package backups

import (
	"context"
	"testing"
	"time"

	"pgha/tests/kit/clustertest"
)

// waitTimeout limits a wait that takes seconds on an idle machine.
const waitTimeout = clustertest.Timeout

func timeoutCtx(t *testing.T, d time.Duration) context.Context {
	t.Helper()
	return clustertest.Within(t, d)
}

// testRig is a cluster of two data nodes, n1 and n2, and a witness, with a client that writes.
type testRig struct {
	*clustertest.Cluster
}

// withBackups turns backups on until off is called, also on a cluster that replaces a failed one.
func (r *testRig) withBackups(t *testing.T) (off func()) {
	t.Helper()
	r.Setup(t, func(t *testing.T) { off = r.EnableBackups(t) })
	return off
}

// sharedRig returns the healthy cluster that the tests of this package share.
func sharedRig(t *testing.T) *testRig {
	t.Helper()
	return &testRig{Cluster: clustertest.SharedWithFixture(t, bin)}
}
