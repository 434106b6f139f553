//go:build full

// Package sites tests clusters with nodes in a second site, behind a link with latency.
package sites

import (
	"os"
	"testing"

	"pgha/tests/kit/clustertest"
	"pgha/tests/kit/lab"
)

// bin is the binary under test: PGHA_BIN, or one built by TestMain.
var bin string

var firstSite = []string{"n1", "n2", "witness"}

func TestMain(m *testing.M) {
	lab.MaybeInit()
	os.Exit(clustertest.Main(m, &bin))
}

// newCluster creates n1, n2 and witness in the default site, with the fixture.
func newCluster(t *testing.T, initArgs ...string) *clustertest.Cluster {
	t.Helper()
	c := clustertest.NewEmpty(t, bin)
	c.Setup(t, func(t *testing.T) { c.CreateWithFixture(t, initArgs...) })
	return c
}

// cutLink drops all traffic between the hosts of the two sites. Clients still reach both sites.
func cutLink(t *testing.T, c *clustertest.Cluster) {
	t.Helper()
	acrossLink(t, c, c.Lab.Cut)
}

// healLink undoes cutLink.
func healLink(t *testing.T, c *clustertest.Cluster) {
	t.Helper()
	acrossLink(t, c, c.Lab.Heal)
}

func acrossLink(t *testing.T, c *clustertest.Cluster, change func(a, b string) error) {
	t.Helper()
	for _, a := range c.Lab.Hosts() {
		for _, b := range c.Lab.Hosts() {
			if a.Remote() && !b.Remote() {
				clustertest.Must(t, change(a.Name(), b.Name()))
			}
		}
	}
}
