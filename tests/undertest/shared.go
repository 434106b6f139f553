package undertest

import (
	"testing"
)

// shared is the cluster of a package's tests, which run sequentially.
var shared *Cluster

// Shared returns a healthy cluster like that of Three, which the tests of a package reuse.
// Each test undoes its changes. After a failed test the next one gets a new cluster.
func Shared(t *testing.T, bin string) *Cluster {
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
		c.setups = append(c.setups, func(t *testing.T) { c.Create(t) })
		c.open(t)
		shared = c
		c.Create(t)
	}
	shared.Healthy(t)
	return shared
}

func destroyShared() error {
	if shared == nil {
		return nil
	}
	defer func() { shared = nil }()
	return shared.destroy()
}
