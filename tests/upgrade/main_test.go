//go:build integration || full

// Package upgrade tests that a cluster takes over from another version of pgha, the
// released one too, while an application writes.
package upgrade

import (
	"context"
	"os"
	"testing"
	"time"

	"pgha/internal/lab"
	"pgha/tests/clustertest"
)

// bin is the program under test: PGHA_BIN, or one that is built here.
var bin string

func TestMain(m *testing.M) {
	lab.MaybeInit()
	os.Exit(clustertest.Main(m, &bin))
}

// wait bounds a wait for something that takes seconds on a machine that has
// nothing else to do.
const wait = clustertest.Timeout

func within(t *testing.T, d time.Duration) context.Context {
	t.Helper()
	return clustertest.Within(t, d)
}
