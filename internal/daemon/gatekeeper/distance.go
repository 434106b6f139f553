package gatekeeper

import (
	"time"

	"pgha/internal/gate"
	"pgha/internal/node"
)

// gateTimers returns the timers of a profile for this node. The duration of the write lease never depends on the site.
func gateTimers(n *node.Node, profile string) gate.Timers {
	t := gate.TimersFor(profile)
	t.TxnTimeout = etcdTimeout(n, t.TxnTimeout)
	return t
}

// etcdTimeout allows for an etcd leader in another site. A linearizable read may wait for the previous read's round trip first.
func etcdTimeout(n *node.Node, timeout time.Duration) time.Duration {
	if n.World().IsRemote(n.Config.Name) {
		return max(timeout, node.SiteDelay)
	}
	return timeout
}
