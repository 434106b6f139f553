//go:build full

package systemd_test

import (
	"os"
	"testing"

	"pgha/tests/kit/clustertest"
)

// bin is the binary under test: PGHA_BIN, or a fresh build.
var bin string

func TestMain(m *testing.M) {
	os.Exit(clustertest.Main(m, &bin))
}
