package embedded

import (
	"context"
	"errors"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/etcdserver"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3client"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3rpc"
	"go.etcd.io/etcd/server/v3/proxy/grpcproxy/adapter"
	"go.etcd.io/raft/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pgha/internal/base/poll"
)

const (
	// maxDroppedRetries covers a planned leadership transfer, which takes about 20 ms.
	maxDroppedRetries = 100
	droppedRetryDelay = 10 * time.Millisecond
	// lostRequestTimeout is how long after a leader change an unanswered request counts as lost.
	lostRequestTimeout = time.Second
)

var errRequestLost = status.Error(codes.Unavailable, "the etcd leader changed and the request got no answer: "+
	"check whether it took effect, then try again")

// isDropped reports whether etcd dropped a request because there is no leader, leadership is being transferred, or the leader
// changed during a read. Nothing was proposed, so a retry is safe.
func isDropped(err error) bool {
	text := rpctypes.ErrorDesc(err)
	return text == raft.ErrProposalDropped.Error() || text == rpctypes.ErrorDesc(rpctypes.ErrGRPCLeaderChanged)
}

// guardedRead makes a read while the member runs, and retries it if raft drops it.
func guardedRead[T any](ctx context.Context, g *requestGuard, request func(context.Context) (T, error)) (T, error) {
	return guarded(ctx, g, func(ctx context.Context) (T, error) {
		return retryDropped(ctx, func() (T, error) { return request(ctx) })
	})
}

// guardedWrite makes a write while the member runs, with the retries of retryWrite.
func guardedWrite[T any](ctx context.Context, g *requestGuard, request func(context.Context) (T, error)) (T, error) {
	return guarded(ctx, g, func(ctx context.Context) (T, error) { return retryWrite(ctx, g.es, request) })
}

// leaderNotifier is the part of etcdserver.EtcdServer that retries need.
type leaderNotifier interface {
	LeaderChangedNotify() <-chan struct{} // closed on the next leader change
}

// retryWrite retries a write that raft drops, and abandons a write that is lost in a leader change.
func retryWrite[T any](ctx context.Context, es leaderNotifier, request func(context.Context) (T, error)) (T, error) {
	return retryDropped(ctx, func() (T, error) { return callWithLossTimeout(ctx, es.LeaderChangedNotify(), request) })
}

// retryDropped retries a dropped request up to maxDroppedRetries times.
func retryDropped[T any](ctx context.Context, request func() (T, error)) (T, error) {
	for attempt := 0; ; attempt++ {
		resp, err := request()
		if !isDropped(err) || attempt == maxDroppedRetries {
			return resp, err
		}
		if !poll.Sleep(ctx, droppedRetryDelay) {
			return resp, err
		}
	}
}

// callWithLossTimeout calls request once, and returns errRequestLost if it stays unanswered after a leader change.
func callWithLossTimeout[T any](ctx context.Context, leaderChanged <-chan struct{}, request func(context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go cancelAfterLeaderChange(ctx, cancel, leaderChanged)
	resp, err := request(ctx)
	if err != nil && errors.Is(context.Cause(ctx), errRequestLost) {
		err = errRequestLost
	}
	return resp, err
}

// cancelAfterLeaderChange cancels a request lostRequestTimeout after a leader change. During a transfer the old leader silently
// drops forwarded proposals, and etcd would wait seven seconds. Accepted proposals are answered well before the timeout.
func cancelAfterLeaderChange(ctx context.Context, cancel context.CancelCauseFunc, leaderChanged <-chan struct{}) {
	select {
	case <-ctx.Done():
		return
	case <-leaderChanged:
	}
	t := time.NewTimer(lostRequestTimeout)
	defer t.Stop()
	select {
	case <-ctx.Done():
	case <-t.C:
		cancel(errRequestLost)
	}
}

// newClient returns an in-process client that tolerates leadership transfers.
func newClient(es *etcdserver.EtcdServer) *clientv3.Client {
	c, guard := v3client.New(es), newRequestGuard(es)
	c.KV = clientv3.NewKVFromKVClient(retryKV{adapter.KvServerToKvClient(v3rpc.NewQuotaKVServer(es)), guard}, c)
	c.Lease = clientv3.NewLeaseFromLeaseClient(retryLease{adapter.LeaseServerToLeaseClient(v3rpc.NewQuotaLeaseServer(es)), guard},
		c, time.Second)
	return c
}

type retryKV struct {
	pb.KVClient
	guard *requestGuard
}

// Range implements pb.KVClient.
func (k retryKV) Range(ctx context.Context, r *pb.RangeRequest, o ...grpc.CallOption) (*pb.RangeResponse, error) {
	return guardedRead(ctx, k.guard, func(ctx context.Context) (*pb.RangeResponse, error) {
		return k.KVClient.Range(ctx, r, o...)
	})
}

// Put implements pb.KVClient.
func (k retryKV) Put(ctx context.Context, r *pb.PutRequest, o ...grpc.CallOption) (*pb.PutResponse, error) {
	return guardedWrite(ctx, k.guard, func(ctx context.Context) (*pb.PutResponse, error) {
		return k.KVClient.Put(ctx, r, o...)
	})
}

// DeleteRange implements pb.KVClient.
func (k retryKV) DeleteRange(ctx context.Context, r *pb.DeleteRangeRequest, o ...grpc.CallOption) (*pb.DeleteRangeResponse, error) {
	return guardedWrite(ctx, k.guard, func(ctx context.Context) (*pb.DeleteRangeResponse, error) {
		return k.KVClient.DeleteRange(ctx, r, o...)
	})
}

// Txn implements pb.KVClient.
func (k retryKV) Txn(ctx context.Context, r *pb.TxnRequest, o ...grpc.CallOption) (*pb.TxnResponse, error) {
	return guardedWrite(ctx, k.guard, func(ctx context.Context) (*pb.TxnResponse, error) {
		return k.KVClient.Txn(ctx, r, o...)
	})
}

type retryLease struct {
	pb.LeaseClient
	guard *requestGuard
}

// LeaseGrant implements pb.LeaseClient.
func (l retryLease) LeaseGrant(ctx context.Context, r *pb.LeaseGrantRequest, o ...grpc.CallOption) (*pb.LeaseGrantResponse, error) {
	return guardedWrite(ctx, l.guard, func(ctx context.Context) (*pb.LeaseGrantResponse, error) {
		return l.LeaseClient.LeaseGrant(ctx, r, o...)
	})
}

// LeaseRevoke implements pb.LeaseClient.
func (l retryLease) LeaseRevoke(ctx context.Context, r *pb.LeaseRevokeRequest, o ...grpc.CallOption) (*pb.LeaseRevokeResponse, error) {
	return guardedWrite(ctx, l.guard, func(ctx context.Context) (*pb.LeaseRevokeResponse, error) {
		return l.LeaseClient.LeaseRevoke(ctx, r, o...)
	})
}
