package clustertest

import (
	"testing"
)

// shared is the cluster of a package's tests, which run sequentially.
var shared *Cluster

// Shared returns a healthy cluster like that of New, which the tests of a package reuse. Each test undoes its changes. After a
// failed test the next test gets a new cluster.
func Shared(t *testing.T, bin string) *Cluster {
	t.Helper()
	return share(t, bin, func(t *testing.T, c *Cluster) { c.Create(t) })
}

// SharedWithFixture is Shared with the realistic database. A package uses only one of the two functions.
func SharedWithFixture(t *testing.T, bin string) *Cluster {
	t.Helper()
	return share(t, bin, func(t *testing.T, c *Cluster) { c.CreateWithFixture(t) })
}

func share(t *testing.T, bin string, create func(*testing.T, *Cluster)) *Cluster {
	t.Helper()
	t.Cleanup(func() {
		if shared == nil || !t.Failed() {
			return
		}
		shared.showLogsIfFailed(t)
		Must(t, destroyShared())
	})
	if shared == nil {
		c := &Cluster{bin: bin}
		c.setups = append(c.setups, func(t *testing.T) { create(t, c) })
		c.createLab(t)
		shared = c
		create(t, c)
	}
	shared.AwaitHealthy(t)
	return shared
}

func destroyShared() error {
	if shared == nil {
		return nil
	}
	defer func() { shared = nil }()
	return shared.destroy()
}
