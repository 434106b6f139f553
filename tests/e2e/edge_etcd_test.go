//go:build full

package e2e

import (
	"fmt"
	"slices"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"

	"pgha/tests/clustertest"
)

// etcd is a client of a data node's etcd until the test ends.
func (e edge) etcd(host string) *clientv3.Client {
	e.t.Helper()
	return (&clustertest.Cluster{Bed: e.bed}).EtcdClient(e.t, host)
}

// etcdMembers lists etcd's members by name; learners have a question mark. It waits for the
// names: a new member votes at once, and if its word of who it is gets lost, repeats it after 7 s.
func (e edge) etcdMembers(c *clientv3.Client) string {
	e.t.Helper()
	var out []string
	e.until("etcd's members to have names", func() error {
		r, err := c.MemberList(e.long())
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
