package cluster

import (
	"bytes"
	"context"
	"errors"
	"time"

	mvccpb "go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"pgha/internal/base/poll"
)

// SwapTimeout is how long most writes are retried while etcd elects a leader.
const SwapTimeout = 5 * time.Second

const swapRetryInterval = 200 * time.Millisecond

// CompareAndSwap runs ops in one transaction if conds hold. It retries transient errors until timeout, because etcd's leader may
// just have changed. ops[0] must be a put: if a retry finds that value already stored, only the response was lost. It returns the
// resulting value of that key and whether this call wrote it.
func CompareAndSwap(
	ctx context.Context, client func() (*clientv3.Client, error), timeout time.Duration, conds []clientv3.Cmp, ops ...clientv3.Op,
) (current *mvccpb.KeyValue, swapped bool, err error) {
	put := &mvccpb.KeyValue{Key: ops[0].KeyBytes(), Value: ops[0].ValueBytes()}
	for start, maybeApplied := time.Now(), false; ; {
		c, err := client()
		if err == nil {
			var r *clientv3.TxnResponse
			if r, err = c.Txn(ctx).If(conds...).Then(ops...).Else(clientv3.OpGet(string(put.Key))).Commit(); err == nil {
				if r.Succeeded {
					put.ModRevision = r.Header.Revision
					return put, true, nil
				}
				kvs := r.Responses[0].GetResponseRange().Kvs
				if len(kvs) == 0 {
					return &mvccpb.KeyValue{Key: put.Key}, false, nil
				}
				return kvs[0], maybeApplied && bytes.Equal(kvs[0].Value, put.Value), nil
			}
			maybeApplied = true
		}
		if !isTransient(err) || time.Since(start) > timeout || !poll.Sleep(ctx, swapRetryInterval) {
			return nil, false, err
		}
	}
}

func isTransient(err error) bool {
	if refusal, ok := errors.AsType[*Error](err); ok {
		return refusal.Code == CodeUnavailable
	}
	code := status.Code(err)
	if e := (rpctypes.EtcdError{}); errors.As(err, &e) {
		code = e.Code()
	}
	switch code {
	case codes.Unavailable, codes.DeadlineExceeded, codes.Unknown:
		return !errors.Is(err, context.Canceled)
	}
	return false
}

// compareAndSwap calls [CompareAndSwap] with the store's client. It returns [ErrConflict] if conds do not hold.
func (s *Store) compareAndSwap(ctx context.Context, conds []clientv3.Cmp, ops ...clientv3.Op) (rev int64, err error) {
	current, swapped, err := CompareAndSwap(ctx, func() (*clientv3.Client, error) { return s.c, nil }, SwapTimeout, conds, ops...)
	switch {
	case err != nil:
		return 0, err
	case !swapped:
		return 0, newError(CodeConflict, "%s was changed concurrently: read it again and retry", ops[0].KeyBytes())
	}
	return current.ModRevision, nil
}
