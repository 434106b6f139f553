package node

import (
	"context"
	"time"

	"pgha/internal/base/poll"
)

// maxEtcdRestartWait is far above the usual half second of a restart, and lets pgha status answer even if the restart hangs.
const maxEtcdRestartWait = 5 * time.Second

// SetEtcdRestarting records whether the local etcd member restarts as planned, to load new CA certificates.
func (n *Node) SetEtcdRestarting(isRestarting bool) { n.isEtcdRestarting.Store(isRestarting) }

// AwaitEtcdRestart waits a few seconds at most for the end of a planned restart of the local etcd member.
func (n *Node) AwaitEtcdRestart(ctx context.Context) {
	poll.Holds(ctx, 20*time.Millisecond, maxEtcdRestartWait, func() bool { return !n.isEtcdRestarting.Load() })
}
