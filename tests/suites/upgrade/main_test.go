//go:build integration || full

// Package upgrade tests upgrades from other pgha versions, including released versions, under writes.
package upgrade

import (
	"context"
	"os"
	"testing"
	"time"

	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
)

// bin is the binary under test: PGHA_BIN, or a fresh build.
var bin string

func TestMain(m *testing.M) {
	lab.MaybeInit()
	clustertest.UseRealDisks()
	os.Exit(clustertest.Main(m, &bin))
}

// waitTimeout bounds waits that take seconds on an idle machine.
const waitTimeout = clustertest.Timeout

func timeoutContext(t *testing.T, d time.Duration) context.Context {
	t.Helper()
	return clustertest.Within(t, d)
}
