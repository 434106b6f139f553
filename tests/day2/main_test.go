//go:build full

// Package day2 tests what operators do with a cluster that runs, under the load of a
// client that writes all the time. The tests share a cluster, one after
// the other.
package day2

import (
	"os"
	"testing"

	"pgha/internal/lab"
	"pgha/tests/clustertest"
)

// bin is the program under test: PGHA_BIN, or one that is built here.
var bin string

func TestMain(m *testing.M) {
	lab.MaybeInit()
	os.Exit(clustertest.Main(m, &bin))
}
