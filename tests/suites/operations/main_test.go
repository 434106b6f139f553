//go:build full

// Package operations tests how an operator changes and monitors a running cluster under continuous write load.
// The tests run sequentially on a shared cluster.
package operations

import (
	"os"
	"testing"

	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
)

// bin is the binary under test: PGHA_BIN, or one built by TestMain.
var bin string

func TestMain(m *testing.M) {
	lab.MaybeInit()
	os.Exit(clustertest.Main(m, &bin))
}
