package etcd

import (
	"context"
	"errors"

	"pgha/api"
	"pgha/embedded"
	"pgha/internal/ops/member"
)

// etcdMember adapts the local etcd member for package member.
type etcdMember struct{ *embedded.Server }

// Status returns the member's view of its cluster.
func (e etcdMember) Status(ctx context.Context) (api.EtcdStatus, error) {
	st, err := e.Server.Status(ctx)
	return toAPIEtcdStatus(st), err
}

// AddLearner adds a non-voting member and returns all members.
func (e etcdMember) AddLearner(ctx context.Context, peerURL string) (all []api.EtcdMember, err error) {
	_, members, err := e.Server.AddLearner(ctx, peerURL)
	for _, m := range members {
		all = append(all, api.EtcdMember(m))
	}
	return all, err
}

// Removed reports whether the member stopped because it was removed.
func (e etcdMember) Removed() bool { return errors.Is(e.Err(), embedded.ErrRemoved) }

// ForMembership returns the running member for joins and removals, or nil.
func (l *Local) ForMembership() member.Etcd {
	if srv := l.Server(); srv != nil {
		return etcdMember{srv}
	}
	return nil
}
