package etcd

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"pgha/api"
	"pgha/embedded"
)

// isDataLoss reports whether a start has failed because the member's data is missing or damaged. etcd itself tells a lost directory
// from a new member's only by asking a peer, and all peers may be lost too.
func (l *Local) isDataLoss(startErr error) bool {
	if errors.Is(startErr, embedded.ErrCorrupt) || errors.Is(startErr, embedded.ErrNeedsRejoin) {
		return true
	}
	hasRun := !l.n.LastKnown().At.IsZero() && l.deps.SelfFence.JoinPeer() == ""
	_, err := os.Stat(filepath.Join(l.n.Paths.Etcd(), "member"))
	return startErr != nil && hasRun && errors.Is(err, fs.ErrNotExist)
}

// outOfService returns why the member will not run until an operator acts, or "".
func (l *Local) outOfService() api.Code {
	if s := l.deps.SelfFence.OutOfService(); s != nil {
		return s.Conditions[0].Code
	}
	if l.dataLost.Load() {
		return api.CodeEtcdDataLost
	}
	return ""
}
