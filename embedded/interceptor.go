package embedded

import (
	"context"
	"fmt"
	"sync/atomic"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// interceptor wraps etcd's gRPC server, including calls from the HTTP gateway. It authorizes requests and cancels all streams
// when the member stops. On a learner it serves requests that etcd's own interceptors, which run later, would reject.
type interceptor struct {
	ctx     context.Context // canceled when the member stops
	es      *etcdserver.EtcdServer
	guard   *requestGuard
	caller  Caller
	prefix  string // Patroni's key prefix
	refused *denialLog
}

// options uses the plain, not the chained, interceptors: they run first.
func (i *interceptor) options() []grpc.ServerOption {
	return []grpc.ServerOption{grpc.UnaryInterceptor(i.unary), grpc.StreamInterceptor(i.stream)}
}

// authorize returns PermissionDenied if the caller may not make req.
func (i *interceptor) authorize(req any) error {
	action := deniedAction(i.caller, i.prefix, req)
	if action == "" {
		return nil
	}
	i.refused.record(string(i.caller), "client", action,
		"Patroni never sends this request: check which processes run as its user on this host; "+
			"pgha rotate ca invalidates a stolen certificate")
	return status.Error(codes.PermissionDenied, fmt.Sprintf(
		"%s may not %s: its certificate only grants access to keys under %s; use pgha's commands for other tasks (pgha --help)",
		i.caller, action, i.prefix))
}

func (i *interceptor) isLearner() bool {
	return i.es.IsMemberExist(i.es.MemberID()) && i.es.IsLearner()
}

func (i *interceptor) unary(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	if i.ctx.Err() != nil {
		return nil, errStopping
	}
	if err := i.authorize(req); err != nil {
		return nil, err
	}
	resp, err := guardedWrite(ctx, i.guard, func(ctx context.Context) (any, error) { return i.dispatch(ctx, req, info, handler) })
	return resp, toRetryable(err)
}

// dispatch passes req to etcd, bypassing the restrictions on learners.
func (i *interceptor) dispatch(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
	if !i.isLearner() {
		return handler(ctx, req)
	}
	switch r := req.(type) {
	case *pb.RangeRequest:
		return info.Server.(pb.KVServer).Range(ctx, r)
	case *pb.PutRequest:
		return info.Server.(pb.KVServer).Put(ctx, r)
	case *pb.DeleteRangeRequest:
		return info.Server.(pb.KVServer).DeleteRange(ctx, r)
	case *pb.TxnRequest:
		return info.Server.(pb.KVServer).Txn(ctx, r)
	case *pb.LeaseGrantRequest:
		return info.Server.(pb.LeaseServer).LeaseGrant(ctx, r)
	case *pb.LeaseRevokeRequest:
		return info.Server.(pb.LeaseServer).LeaseRevoke(ctx, r)
	case *pb.LeaseTimeToLiveRequest:
		return info.Server.(pb.LeaseServer).LeaseTimeToLive(ctx, r)
	case *pb.MemberListRequest:
		return info.Server.(pb.ClusterServer).MemberList(ctx, r)
	default:
		return handler(ctx, req)
	}
}

func (i *interceptor) stream(srv any, ss grpc.ServerStream, info *grpc.StreamServerInfo, handler grpc.StreamHandler) error {
	if i.ctx.Err() != nil {
		return errStopping
	}
	ctx, cancel := context.WithCancel(ss.Context())
	defer cancel()
	defer context.AfterFunc(i.ctx, cancel)()
	wrapped := &authorizedStream{ServerStream: ss, ctx: ctx, cancel: cancel, authorize: i.authorize}
	ss = wrapped
	var err error
	switch {
	case i.isLearner() && info.FullMethod == pb.Watch_Watch_FullMethodName:
		err = srv.(pb.WatchServer).Watch(&grpc.GenericServerStream[pb.WatchRequest, pb.WatchResponse]{ServerStream: ss})
	case i.isLearner() && info.FullMethod == pb.Lease_LeaseKeepAlive_FullMethodName:
		err = srv.(pb.LeaseServer).LeaseKeepAlive(
			&grpc.GenericServerStream[pb.LeaseKeepAliveRequest, pb.LeaseKeepAliveResponse]{ServerStream: ss})
	default:
		err = handler(srv, ss)
	}
	if refused := wrapped.refused.Load(); refused != nil {
		return *refused // overrides the handler's error
	}
	return toRetryable(err)
}

// toRetryable maps the generic errors that etcd returns when it stops or loses leadership to Unavailable, so that clients retry.
// Patroni treats any other error as the loss of its leader lock and stops PostgreSQL. See
// https://github.com/patroni/patroni/issues/3407.
func toRetryable(err error) error {
	if st := status.Convert(err); st.Code() == codes.Unknown || st.Code() == codes.Canceled {
		return status.Error(codes.Unavailable, st.Message())
	}
	return err
}

// authorizedStream authorizes each received request. Its context is also canceled when the member stops.
type authorizedStream struct {
	grpc.ServerStream
	ctx       context.Context
	cancel    context.CancelFunc
	authorize func(req any) error
	refused   atomic.Pointer[error]
}

// Context implements grpc.ServerStream.
func (s *authorizedStream) Context() context.Context { return s.ctx }

// RecvMsg implements grpc.ServerStream.
func (s *authorizedStream) RecvMsg(m any) error {
	if err := s.ServerStream.RecvMsg(m); err != nil {
		return err
	}
	err := s.authorize(m)
	if err != nil {
		s.refused.Store(&err)
		s.cancel() // looks like a client disconnect, so etcd logs no warning
	}
	return err
}
