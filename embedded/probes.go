package embedded

import (
	"time"
	_ "unsafe" // go:linkname

	_ "go.etcd.io/etcd/server/v3/etcdserver/api/rafthttp" // whose variables these are
)

// etcd probes each peer twice every 4 s, to measure the way there and the clocks, and
// says so every 30 s. Most probes are a connection of their own, for which both
// sides prove who they are: a tenth of what an idle member does. Raft does not go by
// them. There is no setting for it, so these are etcd's own variables.
const probeEvery = 5 * time.Minute

// proberInterval is the time between two probes.
//
//go:linkname proberInterval go.etcd.io/etcd/server/v3/etcdserver/api/rafthttp.proberInterval
var proberInterval time.Duration

// statusErrorInterval is when etcd first says what a probe has found, and says again
// that one has failed: not before there was one.
//
//go:linkname statusErrorInterval go.etcd.io/etcd/server/v3/etcdserver/api/rafthttp.statusErrorInterval
var statusErrorInterval time.Duration

func init() { proberInterval, statusErrorInterval = probeEvery, probeEvery+5*time.Second }
