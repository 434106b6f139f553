//go:build integration || full

package embedded

import (
	"bytes"
	"context"
	"encoding/json"
	"os/exec"
	"strings"
	"testing"

	gw "github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"go.etcd.io/raft/v3"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"pgha/tests/kit/must"
)

// Debian's Patroni must parse the gateway's errors. It handles expired leases and retryable errors; any other error costs it the
// leader lock.
func TestPatroniParsesErrors(t *testing.T) {
	s, ca, _ := startWithAuth(t)
	patroni := ca.Client(t, "patroni")
	const leader = "L3NlcnZpY2UvZGVtby9sZWFkZXI=" // /service/demo/leader
	var responses []any
	var want []string
	expect := func(response, exception string) {
		t.Helper()
		responses, want = append(responses, json.RawMessage(response)), append(want, exception)
	}
	for _, r := range []struct{ path, body, want string }{
		{"/v3/kv/put", `{"key":"` + leader + `","value":"eA==","lease":"4711"}`, "LeaseNotFound"},
		{"/v3/kv/put", `{"key":"eA==","value":"eA=="}`, "PermissionDenied"},
		{"/v3/watch", `{"create_request":{"key":"eA=="}}`, "PermissionDenied"},
	} {
		_, body := post(t, patroni, s.cfg.ClientURL+r.path, r.body)
		expect(body, r.want)
	}
	m := legacyErrorMarshaler{&gw.JSONPb{}}
	for _, err := range []error{raft.ErrProposalDropped, context.Canceled, errStopping} {
		st := status.Convert(toRetryable(err)).Proto()
		for _, v := range []any{st, map[string]proto.Message{"error": st}} {
			body, err := m.Marshal(v)
			must.Succeed(t, err)
			expect(string(body), "Unavailable")
		}
	}
	input, err := json.Marshal(responses)
	must.Succeed(t, err)
	cmd := exec.CommandContext(testContext(t), "/usr/bin/python3", "-c", `
import json, sys
from patroni.dcs.etcd3 import _raise_for_data
for answer in json.load(sys.stdin):
    try:
        raise _raise_for_data(answer, 500)  # newer versions return the exception
    except Exception as e:
        print(type(e).__name__, e)
`)
	cmd.Stdin = bytes.NewReader(input)
	out, err := cmd.CombinedOutput()
	lines := strings.Split(strings.TrimSpace(string(out)), "\n")
	if err != nil || len(lines) != len(want) {
		t.Fatalf("%v: %s", err, out)
	}
	for i, line := range lines {
		if !strings.HasPrefix(line, want[i]+" ") || strings.Contains(line, "'None'") {
			t.Errorf("Patroni reads %s as %s, want %s", responses[i], line, want[i])
		}
	}
}
