//go:build full

package bootstrap

import (
	"fmt"
	"slices"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/tests/kit/clustertest"
)

// etcdClient returns a client for a data node's etcd. It is closed when the test ends.
func (e testEnv) etcdClient(host string) *clientv3.Client {
	e.t.Helper()
	return (&clustertest.Cluster{Bed: e.bed}).EtcdClient(e.t, host)
}

// etcdMembers returns the sorted names of the etcd members, with "?" appended to learners. It waits until all have names: a new
// member votes immediately, but if the message that publishes its name is lost, it retries only after 7 s.
func (e testEnv) etcdMembers(c *clientv3.Client) string {
	e.t.Helper()
	var out []string
	e.until("etcd's members to have names", func() error {
		r, err := c.MemberList(e.waitCtx())
		if err != nil {
			return err
		}
		out = nil
		for _, m := range r.Members {
			switch {
			case m.Name == "":
				return fmt.Errorf("%v has none", m.PeerURLs)
			case m.IsLearner:
				out = append(out, m.Name+"?")
			default:
				out = append(out, m.Name)
			}
		}
		return nil
	})
	slices.Sort(out)
	return strings.Join(out, " ")
}
