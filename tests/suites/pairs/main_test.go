//go:build full

package pairs

import (
	"os"
	"testing"

	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
	"pgha/tests/suites/recovery"
)

// bin is the binary under test: PGHA_BIN, or a fresh build.
var bin string

// installed is each host's own binary, which an upgrade can replace.
const installed = "/etc/pgha/bin/pgha"

var hosts = []string{"n1", "n2", "witness"}

func TestMain(m *testing.M) {
	lab.MaybeInit()
	os.Exit(clustertest.Main(m, &bin))
}

// TestQuickPairs has pairs that are quick, and whose outcome depends on no timing. Three recoveries then use its cluster, to save time.
func TestQuickPairs(t *testing.T) {
	s := newSuite(t, bin)
	s.Try(t, []Pair{
		{Reinit, Primary, OtherCommands, Done},
		{Discard, Primary, LostTerminal, Done},
	})
	states, err := recovery.ParseStates("intact-intact-noetcd-local intact-off-intact-local-strict nodata-nodata-intact-local")
	clustertest.Must(t, err)
	for _, state := range states {
		s.Scenario(t, state.String(), func(t *testing.T) { recovery.Suite{Cluster: s.Cluster}.Try(t, state) })
	}
}

// newSuite creates a cluster with the fixture, on disks that a test can fill.
func newSuite(t *testing.T, binary string, options ...func(*lab.Options)) *Suite {
	t.Helper()
	s := &Suite{Cluster: clustertest.NewEmpty(t, binary, options...)}
	s.Setup(t, func(t *testing.T) {
		ctx := clustertest.Within(t, 2*clustertest.Timeout)
		for _, name := range hosts {
			_, err := s.Lab.AddHost(ctx, name, lab.HostOptions{TmpfsBytes: 2 << 30})
			clustertest.Must(t, err)
			if binary == installed {
				s.shell(t, name, "install -D "+bin+" "+installed)
			}
		}
		s.Settings = clustertest.FixtureSettings()
		clustertest.Must(t, s.Bootstrap(ctx, clustertest.TolerantProfile))
		s.AwaitHealthy(t)
		clustertest.Must(t, s.CreateApp(ctx, "n1"))
		s.Fixture = clustertest.LoadFixture(t, s.Bed, s.Binary())
		s.Load(t)
	})
	return s
}
