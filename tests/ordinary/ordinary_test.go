//go:build full

// Package ordinary tries what ordinary databases and their clients bring: settings,
// rights, locales, extensions, slots and drivers. All parts share one cluster.
package ordinary

import (
	"os"
	"testing"

	"pgha/lab"
	"pgha/tests/undertest"
)

// bin is the program under test: PGHA_BIN, or one that is built here.
var bin string

func TestMain(m *testing.M) {
	lab.MaybeInit()
	os.Exit(undertest.Main(m, &bin))
}

// parts are done in this order. Each finds the cluster healthy, and leaves it so.
var parts = []struct {
	name string
	do   func(*testing.T, *undertest.Cluster)
}{
	{"clients", clients},
	{"promise", promise},
	{"logical", logical},
	{"successor", successor},
	{"pooled", pooled},
	{"backups", backups},
	{"disks", disks},
}

func TestOrdinary(t *testing.T) {
	c := undertest.Three(t, bin)
	for _, p := range parts {
		if !t.Run(p.name, func(t *testing.T) {
			c.Healthy(t)
			p.do(t, c)
			c.Healthy(t)
		}) {
			t.FailNow() // what follows would only say that the cluster is not as it should be
		}
	}
}
