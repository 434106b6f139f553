package embedded

import (
	"sync"
	"time"
	_ "unsafe" // go:linkname

	_ "go.etcd.io/etcd/server/v3/etcdserver/api/rafthttp" // defines the linked variables
	"go.etcd.io/etcd/server/v3/storage/wal"
)

var segmentOnce sync.Once

// setSegmentSize sets etcd's process-wide log segment size. The first member of
// the process decides: a change would race with members that run.
func setSegmentSize(n int64) { segmentOnce.Do(func() { wal.SegmentSizeBytes = n }) }

// peerProbeInterval replaces etcd's default of two probes per peer every 4 s, which measure latency and clock drift and are
// reported every 30 s. Most probes need their own mutual TLS handshake, a tenth of an idle member's work. Raft does not depend on
// them. There is no setting, so etcd's own variables are linked below.
const peerProbeInterval = 5 * time.Minute

// proberInterval is the time between two probes.
//
//go:linkname proberInterval go.etcd.io/etcd/server/v3/etcdserver/api/rafthttp.proberInterval
var proberInterval time.Duration

// statusErrorInterval is the delay before etcd first reports a probe result, and between reports of a failure. It must not elapse
// before the first probe.
//
//go:linkname statusErrorInterval go.etcd.io/etcd/server/v3/etcdserver/api/rafthttp.statusErrorInterval
var statusErrorInterval time.Duration

func init() { proberInterval, statusErrorInterval = peerProbeInterval, peerProbeInterval+5*time.Second }
