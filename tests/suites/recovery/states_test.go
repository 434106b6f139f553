//go:build full && extended

package recovery

import (
	"cmp"
	"os"
	"slices"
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

// defaultStates adds to the seeds some states without a current or a complete data directory.
const defaultStates = `1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20 21 22 23 24 25 26 27 28 29 30 31 32 33 34
	nodata-nodata-intact-local nodata-nodata-intact-unreachable-strict lost-nodata-lost-local lost-lost-intact-offsite
	reverted-reverted-reverted-offsite nodata-nodata-intact-absent
	nobase-behind-intact-local nowal-behind-intact-local nodatabases-behind-intact-local intact-nobase-intact-local
	nocontrol-lost-lost-local noxact-behind-intact-offsite lost-nobase-intact-offsite`

// TestRecoveryStates runs the states that PGHA_STATES lists by seed or name.
func TestRecoveryStates(t *testing.T) {
	states, err := ParseStates(cmp.Or(os.Getenv("PGHA_STATES"), defaultStates))
	clustertest.Must(t, err)
	// A cluster keeps its kind of backups, because a former repository would be one more copy.
	slices.SortStableFunc(states, func(a, b State) int { return cmp.Compare(a.Backups, b.Backups) })
	for len(states) > 0 {
		tried := 1 // also if the cluster cannot be created
		t.Run("cluster", func(t *testing.T) { tried = tryOnOneCluster(t, states) })
		states = states[tried:]
	}
}

// tryOnOneCluster runs states until one needs a new cluster, and returns their number.
func tryOnOneCluster(t *testing.T, states []State) int {
	backups := states[0].Backups
	s := newSuite(t, backups)
	for i, state := range states {
		if state.Backups != backups && !(state.Backups.isOffSite() && backups.isOffSite()) {
			return i
		}
		isHealthy := false
		passed := t.Run(state.String(), func(t *testing.T) { isHealthy = s.Try(t, state) })
		if !passed || !isHealthy {
			return i + 1
		}
	}
	return len(states)
}

func newSuite(t *testing.T, backups Backups) (s Suite) {
	enable := []string{"backup", "on", "--yes", "--at", clustertest.DistantBackupTime()}
	if backups.isOffSite() {
		s.Repository = clustertest.RepositoryDir(t)
		enable = append(enable, "file://"+s.Repository)
	}
	s.Cluster = clustertest.NewEmpty(t, bin)
	for _, name := range []string{"n1", "n2", witness} {
		options := lab.HostOptions{TmpfsBytes: 4 << 30}
		if name != witness {
			options.Volumes = []lab.Volume{{Path: DataDisk, Bytes: 8 << 30}}
		}
		_, err := s.Lab.AddHost(limit(t), name, options)
		clustertest.Must(t, err)
	}
	clustertest.Must(t, s.Bootstrap(limit(t), clustertest.TolerantProfile)) // a snapshot must not cause a failover
	s.AwaitHealthy(t)
	clustertest.Must(t, s.CreateApp(limit(t), "n1"))
	if backups != Absent {
		s.MustRun(t, "n1", enable...)
		s.AwaitRestorable(t, "n1")
	}
	if backups.isOffSite() {
		s.KeyFile = s.RecoveryKeyFile(t, "n1")
	}
	return s
}
