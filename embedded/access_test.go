package embedded

import (
	"strings"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// TestDeniedAction has a row for each rule. Every request is allowed for CallerNode and denied for an unknown caller.
func TestDeniedAction(t *testing.T) {
	const prefix = "/service/demo/"
	put := func(key string) *pb.PutRequest { return &pb.PutRequest{Key: []byte(key)} }
	get := func(key, end string) *pb.RangeRequest {
		return &pb.RangeRequest{Key: []byte(key), RangeEnd: []byte(end)}
	}
	del := func(key, end string) *pb.DeleteRangeRequest {
		return &pb.DeleteRangeRequest{Key: []byte(key), RangeEnd: []byte(end)}
	}
	watch := func(key, end string) *pb.WatchRequest {
		return &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{
			CreateRequest: &pb.WatchCreateRequest{Key: []byte(key), RangeEnd: []byte(end)},
		}}
	}
	opPut := func(key string) *pb.RequestOp {
		return &pb.RequestOp{Request: &pb.RequestOp_RequestPut{RequestPut: put(key)}}
	}
	opGet := func(key, end string) *pb.RequestOp {
		return &pb.RequestOp{Request: &pb.RequestOp_RequestRange{RequestRange: get(key, end)}}
	}
	opDel := func(key, end string) *pb.RequestOp {
		return &pb.RequestOp{Request: &pb.RequestOp_RequestDeleteRange{RequestDeleteRange: del(key, end)}}
	}
	opTxn := func(t *pb.TxnRequest) *pb.RequestOp {
		return &pb.RequestOp{Request: &pb.RequestOp_RequestTxn{RequestTxn: t}}
	}
	cmp := func(key, end string) *pb.Compare { return &pb.Compare{Key: []byte(key), RangeEnd: []byte(end)} }
	deep := &pb.TxnRequest{Success: []*pb.RequestOp{opPut(prefix + "leader")}}
	for range maxTxnDepth {
		deep = &pb.TxnRequest{Failure: []*pb.RequestOp{opTxn(deep)}}
	}

	for _, r := range []struct {
		name string
		req  any
		want string // substring of the denied action; "" = allowed
	}{
		{"read own key", get(prefix+"leader", ""), ""},
		{"read own prefix", get(prefix, "/service/demo0"), ""},
		{"read a part of it", get(prefix+"members/", prefix+"members0"), ""},
		{"read another key", get("/pgha/x/tokens/a", ""), `read "/pgha/x/tokens/a"`},
		{"read another scope", get("/service/demo2/leader", ""), `read "/service/demo2/leader"`},
		{"read the directory itself", get("/service/demo", ""), `read "/service/demo"`},
		{"read without a key", get("", ""), `read ""`},
		{"read everything", get("\x00", "\x00"), `read "\x00"`},
		{"read everything behind an own key", get(prefix, "\x00"), "keys outside"},
		{"read past the own prefix", get(prefix, "/service/demo1"), "keys outside"},
		{"read up to the own prefix", get("/service/", "/service/demo0"), `read "/service/"`},
		{"read the gate's record", get("/pgha-gate/x/record", ""), "/pgha-gate/"},
		{"a long key is cut", get(strings.Repeat("k", 300), ""), strings.Repeat("k", 80) + `"…`},

		{"write own key", put(prefix + "leader"), ""},
		{"write another key", put("/pgha/x/settings"), `write "/pgha/x/settings"`},
		{"write a key of the same beginning", put("/service/demonstration/leader"), "write"},
		{"delete own keys", del(prefix, "/service/demo0"), ""},
		{"delete another key", del("/pgha/x/members/n2", ""), `delete "/pgha/x/members/n2"`},
		{"delete everything", del("\x00", "\x00"), "delete"},
		{"watch own keys", watch(prefix, "/service/demo0"), ""},
		{"watch another key", watch("/pgha/", "/pgha0"), `watch "/pgha/"`},
		{"watch everything behind", watch(prefix, "\x00"), "keys outside"},
		{"end a watch", &pb.WatchRequest{RequestUnion: &pb.WatchRequest_CancelRequest{}}, ""},

		{"transaction on own keys", &pb.TxnRequest{
			Compare: []*pb.Compare{cmp(prefix+"leader", "")},
			Success: []*pb.RequestOp{opPut(prefix + "leader"), opGet(prefix, "/service/demo0")},
			Failure: []*pb.RequestOp{opTxn(&pb.TxnRequest{Success: []*pb.RequestOp{opPut(prefix + "leader")}})},
		}, ""},
		{"compare another key", &pb.TxnRequest{Compare: []*pb.Compare{cmp("/pgha/x/tokens/a", "")}}, "compare"},
		{"compare everything", &pb.TxnRequest{Compare: []*pb.Compare{cmp(prefix, "\x00")}}, "compare"},
		{"write another key on success", &pb.TxnRequest{Success: []*pb.RequestOp{opPut("/x")}}, `write "/x"`},
		{"write another key on failure", &pb.TxnRequest{Failure: []*pb.RequestOp{opPut("/x")}}, `write "/x"`},
		{"read another key on success", &pb.TxnRequest{Success: []*pb.RequestOp{opGet("/x", "")}}, `read "/x"`},
		{"delete another key on failure", &pb.TxnRequest{Failure: []*pb.RequestOp{opDel("/x", "/y")}}, `delete "/x"`},
		{"write another key in a nested one", &pb.TxnRequest{Success: []*pb.RequestOp{
			opTxn(&pb.TxnRequest{Failure: []*pb.RequestOp{opPut("/x")}}),
		}}, `write "/x"`},
		{"compare another key in a nested one", &pb.TxnRequest{Success: []*pb.RequestOp{
			opTxn(&pb.TxnRequest{Compare: []*pb.Compare{cmp("/x", "")}}),
		}}, `compare "/x"`},
		{"nest too deep", deep, "nest"},
		{"an operation that is none", &pb.TxnRequest{Success: []*pb.RequestOp{{}}}, "empty"},

		{"get a lease", &pb.LeaseGrantRequest{TTL: 60}, ""},
		{"choose a lease", &pb.LeaseGrantRequest{TTL: 60, ID: 7}, "choose a lease ID"},
		{"keep a lease", &pb.LeaseKeepAliveRequest{ID: 7}, ""},
		{"revoke a lease", &pb.LeaseRevokeRequest{ID: 7}, "revoke a lease"},
		{"look at a lease", &pb.LeaseTimeToLiveRequest{ID: 7, Keys: true}, "inspect leases"},
		{"list leases", &pb.LeaseLeasesRequest{}, "inspect leases"},

		{"list members", &pb.MemberListRequest{}, ""},
		{"add a member", &pb.MemberAddRequest{}, "membership"},
		{"remove a member", &pb.MemberRemoveRequest{}, "membership"},
		{"change a member", &pb.MemberUpdateRequest{}, "membership"},
		{"promote a member", &pb.MemberPromoteRequest{}, "membership"},
		{"compact", &pb.CompactionRequest{}, "compact"},
		{"snapshot", &pb.SnapshotRequest{}, "snapshot"},
		{"defragment", &pb.DefragmentRequest{}, "call Defragment"},
		{"move the leader", &pb.MoveLeaderRequest{}, "call MoveLeader"},
		{"alarm", &pb.AlarmRequest{}, "call Alarm"},
		{"hash", &pb.HashKVRequest{}, "call HashKV"},
		{"status", &pb.StatusRequest{}, "call Status"},
		{"downgrade", &pb.DowngradeRequest{}, "call Downgrade"},
		{"turn on users", &pb.AuthEnableRequest{}, "call AuthEnable"},
		{"add a user", &pb.AuthUserAddRequest{}, "call AuthUserAdd"},
		{"log in", &pb.AuthenticateRequest{}, "call Authenticate"},
		{"something new", struct{}{}, "struct"},
		{"nothing", nil, "nil"},
	} {
		got := deniedAction(CallerPatroni, prefix, r.req)
		if (got == "") != (r.want == "") || !strings.Contains(got, r.want) {
			t.Errorf("%s: refused as %q, want %q", r.name, got, r.want)
		}
		if got := deniedAction(CallerNode, prefix, r.req); got != "" {
			t.Errorf("%s: pgha itself is refused: %s", r.name, got)
		}
		if deniedAction("", prefix, r.req) == "" || deniedAction("haproxy", prefix, r.req) == "" {
			t.Errorf("%s: somebody else is allowed", r.name)
		}
		if deniedAction(CallerPatroni, "", r.req) == "" {
			t.Errorf("%s: allowed although no prefix is set", r.name)
		}
	}
}
