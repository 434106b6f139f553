package embedded

import (
	"bytes"
	"fmt"
	"strconv"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// Caller identifies the client of a connection to the client port.
type Caller string

// Known callers. All others are rejected.
const (
	CallerNode    Caller = "node"    // pgha on the member's host: full access
	CallerPatroni Caller = "patroni" // the keys under Config.PatroniPrefix, and leases for them
)

// maxTxnDepth limits transaction nesting. Patroni nests one level.
const maxTxnDepth = 3

// deniedAction returns "" if caller may make req, or else a description of the denied action. Unlisted requests are denied,
// including any added by later etcd versions.
//
// The keys attached to a lease are not checked, since that would add dependencies to Patroni's heartbeat. Patroni may therefore
// renew any lease whose ID it knows, but may not revoke or list leases.
func deniedAction(caller Caller, prefix string, req any) string {
	if caller == CallerNode {
		return ""
	}
	if caller != CallerPatroni || prefix == "" {
		return describeCall(req)
	}
	switch r := req.(type) {
	case *pb.RangeRequest:
		return deniedRangeAction(prefix, "read", r.GetKey(), r.GetRangeEnd())
	case *pb.PutRequest:
		return deniedRangeAction(prefix, "write", r.GetKey(), nil)
	case *pb.DeleteRangeRequest:
		return deniedRangeAction(prefix, "delete", r.GetKey(), r.GetRangeEnd())
	case *pb.TxnRequest:
		return deniedTxnAction(prefix, r, 1)
	case *pb.WatchRequest:
		if c := r.GetCreateRequest(); c != nil {
			return deniedRangeAction(prefix, "watch", c.GetKey(), c.GetRangeEnd())
		}
		return "" // refers to an existing watch of this stream
	case *pb.LeaseGrantRequest:
		if r.GetID() != 0 {
			return "choose a lease ID"
		}
		return ""
	case *pb.LeaseKeepAliveRequest:
		return ""
	case *pb.MemberListRequest: // Patroni sends this at startup
		return ""
	case *pb.LeaseRevokeRequest:
		return "revoke a lease"
	case *pb.LeaseTimeToLiveRequest, *pb.LeaseLeasesRequest:
		return "inspect leases"
	case *pb.CompactionRequest:
		return "compact the history"
	case *pb.MemberAddRequest, *pb.MemberRemoveRequest, *pb.MemberUpdateRequest, *pb.MemberPromoteRequest:
		return "change the membership"
	case *pb.SnapshotRequest:
		return "take a snapshot"
	}
	return describeCall(req)
}

// describeCall names a request by its type.
func describeCall(req any) string {
	name := strings.TrimPrefix(fmt.Sprintf("%T", req), "*etcdserverpb.")
	return "call " + strings.TrimSuffix(name, "Request")
}

// deniedTxnAction checks both branches and the comparisons, which count as reads.
func deniedTxnAction(prefix string, r *pb.TxnRequest, depth int) string {
	if depth > maxTxnDepth {
		return "nest transactions"
	}
	for _, c := range r.GetCompare() {
		if action := deniedRangeAction(prefix, "compare", c.GetKey(), c.GetRangeEnd()); action != "" {
			return action
		}
	}
	for _, branch := range [][]*pb.RequestOp{r.GetSuccess(), r.GetFailure()} {
		for _, op := range branch {
			if action := deniedOpAction(prefix, op, depth); action != "" {
				return action
			}
		}
	}
	return ""
}

func deniedOpAction(prefix string, op *pb.RequestOp, depth int) string {
	switch o := op.GetRequest().(type) {
	case *pb.RequestOp_RequestRange:
		return deniedAction(CallerPatroni, prefix, o.RequestRange)
	case *pb.RequestOp_RequestPut:
		return deniedAction(CallerPatroni, prefix, o.RequestPut)
	case *pb.RequestOp_RequestDeleteRange:
		return deniedAction(CallerPatroni, prefix, o.RequestDeleteRange)
	case *pb.RequestOp_RequestTxn:
		return deniedTxnAction(prefix, o.RequestTxn, depth+1)
	}
	return "send an empty operation"
}

// deniedRangeAction returns "" if all keys in [key, end) begin with prefix. An empty end means key alone, and "\x00" all keys from key on.
func deniedRangeAction(prefix, verb string, key, end []byte) string {
	prefixEnd := []byte(clientv3.GetPrefixRangeEnd(prefix))
	switch {
	case !bytes.HasPrefix(key, []byte(prefix)):
	case len(end) == 0:
		return ""
	case !bytes.Equal(end, []byte{0}) && bytes.Compare(end, prefixEnd) <= 0:
		return ""
	default:
		return fmt.Sprintf("%s %s and keys outside %s", verb, quoteKey(key), quoteKey([]byte(prefix)))
	}
	return verb + " " + quoteKey(key)
}

// quoteKey quotes and truncates a key so that it cannot flood the log.
func quoteKey(key []byte) string {
	const maxLen = 80
	if len(key) > maxLen {
		return strconv.Quote(string(key[:maxLen])) + "…"
	}
	return strconv.Quote(string(key))
}
