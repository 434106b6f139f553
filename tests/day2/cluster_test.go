//go:build full

package day2

import (
	"context"
	"testing"
	"time"

	"pgha/tests/clustertest"
)

// wait bounds a wait for something that takes seconds on a machine that has
// nothing else to do.
const wait = clustertest.Timeout

func within(t *testing.T, d time.Duration) context.Context {
	t.Helper()
	return clustertest.Within(t, d)
}

// rig is a cluster of two data nodes, n1 and n2, and a witness, with an
// application that writes.
type rig struct {
	*clustertest.Cluster
}

// three returns the healthy cluster that the tests of this package share.
func three(t *testing.T) *rig {
	t.Helper()
	return &rig{Cluster: clustertest.Shared(t, bin)}
}
