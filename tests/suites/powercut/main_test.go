//go:build full

package powercut

import (
	"os"
	"testing"

	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
)

// bin is the binary under test: PGHA_BIN, or a fresh build.
var bin string

// installed is each host's own binary. It is on the disk that loses writes, because an upgrade replaces it.
const installed = "/etc/pgha/bin/pgha"

var hosts = []string{"n1", "n2", "witness"}

func TestMain(m *testing.M) {
	lab.MaybeInit()
	clustertest.UseRealDisks()
	os.Exit(clustertest.Main(m, &bin))
}

// TestThreeCuts interrupts a copy, a rewind and a restore at their worst moments.
func TestThreeCuts(t *testing.T) {
	model := newCluster(t)
	reinit.Interrupt(t, model, Cut{Name: copySync.Name, Phase: copySync, Flushed: DataDisk})
	rewind.Interrupt(t, model, Cut{Name: rewindWrite.Name, Phase: rewindWrite, Flushed: Metadata})
	overwrite.Interrupt(t, model, Cut{Name: overwriteReplay.Name, Phase: overwriteReplay, Flushed: Metadata})
}

// newCluster creates a cluster with the fixture, a tablespace and backups.
func newCluster(t *testing.T) *Model {
	t.Helper()
	c, model := clustertest.NewEmpty(t, installed), new(Model)
	c.Setup(t, func(t *testing.T) {
		for _, name := range hosts {
			addHost(t, c, name)
		}
		c.Settings = clustertest.FixtureSettings()
		clustertest.Must(t, c.Bootstrap(clustertest.Within(t, Timeout), clustertest.TolerantProfile))
		c.AwaitHealthy(t)
		loadModel(t, c, model)
		c.Fixture = clustertest.LoadFixture(t, c.Bed, installed)
		c.EnableBackups(t)
	})
	return model
}

func addHost(t *testing.T, c *clustertest.Cluster, name string) {
	t.Helper()
	options := lab.HostOptions{Volumes: []lab.Volume{{Path: tablespaceDisk, Bytes: 16 << 30}}}
	_, err := c.Lab.AddHost(clustertest.Within(t, Timeout), name, options)
	clustertest.Must(t, err)
	runAndSync(t, c, name, `install -D "$1" "$2" && install -d -o postgres -m 700 "$3" "$3/tables"`, bin, installed, tablespaceDisk)
}

func loadModel(t *testing.T, c *clustertest.Cluster, model *Model) {
	t.Helper()
	clustertest.Must(t, c.CreateApp(clustertest.Within(t, Timeout), "n1"))
	c.Query(t, "n1", "CREATE TABLESPACE fast LOCATION '"+tablespaceDisk+"/tables'")
	model.Load(t, c, "fast")
}

// runAndSync runs a shell script on a host. Its changes survive the next cut.
func runAndSync(t *testing.T, c *clustertest.Cluster, host, script string, args ...string) {
	t.Helper()
	_, err := c.Host(host).Run(clustertest.Within(t, Timeout), "sh", append([]string{"-ec", script, "sh"}, args...)...)
	clustertest.Must(t, err)
	clustertest.Must(t, c.Host(host).Sync())
}
