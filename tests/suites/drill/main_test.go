//go:build full

// Package drill tests pgha drill: each fault, and its report against an independent client.
package drill

import (
	"os"
	"testing"

	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
)

// bin is the binary under test: PGHA_BIN, or a fresh build.
var bin string

func TestMain(m *testing.M) {
	lab.MaybeInit()
	os.Exit(clustertest.Main(m, &bin))
}
